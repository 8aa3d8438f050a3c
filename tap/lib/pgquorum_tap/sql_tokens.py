"""The tokens of SQL and of psql scripts, as far as is needed to find the ends of statements."""
import re

TOKEN = re.compile(r"""
    (?P<comment> --[^\n]* | /\*.*?\*/ )
  | (?P<meta> \\(?!;)[^\n]* )
  | \\; | [eE]'(?:\\.|''|[^'\\])*' | '[^']*' | "[^"]*" | (?P<tag> \$(?:[A-Za-z_]\w*)?\$ ).*?(?P=tag) | \w[\w$]* | \S | \n
""", re.S | re.X)
