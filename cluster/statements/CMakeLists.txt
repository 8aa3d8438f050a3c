# The parser of system.execute().
