# The parser of system.execute().
pgquorum_pure_library(pgquorum_statements lexer.cpp parser.cpp LIBS pgquorum_base)
pgquorum_test(statements_test test/parser_test.cpp LIBS pgquorum_statements)
pgquorum_fuzzer(statement_fuzzer fuzz/statement_fuzzer.cpp LIBS pgquorum_statements)
