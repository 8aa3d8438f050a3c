"""The public declarations of raftlog's public headers, as lines of text, read by clang."""
import json
import re

from .cluster import run

PUBLIC_HEADERS = [f"raftlog/{name}.h" for name in """
    codec core describe errors force log_reader membership metrics options output recovered_state session_client sessions
    shared_bytes state_machine types runtime/frame_stream runtime/host runtime/loopback runtime/task_thread storage/errors
    storage/log_store storage/snapshot_store storage/state_directory""".split()]
SCOPES = ("NamespaceDecl", "CXXRecordDecl", "EnumDecl")
FUNCTIONS = ("FunctionDecl", "CXXMethodDecl", "CXXConstructorDecl", "CXXConversionDecl")
VALUES = ("FieldDecl", "VarDecl", "TypeAliasDecl")


def _syntax_trees(source):
    """One for each block of the namespace."""
    includes = "".join(f'#include "{header}"\n' for header in PUBLIC_HEADERS)
    text = run("clang++-14", "-std=c++20", "-fsyntax-only", "-I.", "-Xclang", "-ast-dump=json", "-Xclang",
               "-ast-dump-filter=pgquorum::raft", "-xc++", "-", input=includes, cwd=source).stdout
    return json.loads("[" + text.replace("\n}\n{", "\n},\n{") + "]")


def _type(node):
    return node["type"]["qualType"].replace("pgquorum::raft::", "").replace("pgquorum::", "")


def _calls(function, name):
    """A line for each number of arguments that it can be called with."""
    parameters = [node for node in function.get("inner", ()) if node["kind"] == "ParmVarDecl"]
    result, qualifiers = re.fullmatch(r"([^(]*?) ?\(.*\)( const|)[^)]*", _type(function)).groups()
    for given in range(sum("init" not in node for node in parameters), len(parameters) + 1):
        yield f"{name}({', '.join(map(_type, parameters[:given]))}){qualifiers} returns {result}"


def _declarations(scope, prefix):
    access = "private" if scope.get("tagUsed") == "class" else "public"
    for node in scope.get("inner", ()):
        kind, name = node["kind"], prefix + node.get("name", "")
        if kind == "AccessSpecDecl":
            access = node["access"]
        elif access != "public" or node.get("isImplicit") or node.get("explicitlyDeleted"):
            continue
        elif kind in SCOPES and "inner" in node:
            yield name
            yield from _declarations(node, f"{name}::")
        elif kind.endswith("TemplateDecl"):
            yield f"{name} template"
        elif kind in FUNCTIONS:
            yield from _calls(node, name)
        elif kind in VALUES:
            yield f"{name} {_type(node)}"
        elif kind == "EnumConstantDecl":
            yield name


def describe(source):
    """`source`: the root of a source tree."""
    return {line for tree in _syntax_trees(source) if tree["loc"].get("file", "").removeprefix("./") in PUBLIC_HEADERS
            for line in _declarations(tree, "")}
