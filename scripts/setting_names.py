"""Collects every name that the settings registry knows into the table of cluster/failover/setting_names.h."""

import re
from typing import Any

from cluster_settings import NOTE, Setting, camel_case, literal

Name = dict[str, Any]

PREFIX = "pgquorum."
# The key that gives an entry of [names] its kind and its text, and the other keys that it may have.
KINDS: dict[str, set[str]] = {
    "parameter": {"scale"}, "key_of": {"form", "on", "off"}, "derived": set(), "always_on": set(),
    "shown": {"in_force", "restricted"}, "elsewhere": set(), "planned": {"in_force"}, "same_as": set()}


def declared(name: str, entry: dict[str, Any]) -> Name:
    kinds = set(entry) & set(KINDS)
    if len(kinds) != 1:
        raise ValueError(f"{name}: needs exactly one of {sorted(KINDS)}")
    kind = kinds.pop()
    if unknown := set(entry) - {kind} - KINDS[kind]:
        raise ValueError(f"{name}: unknown keys {sorted(unknown)}")
    return entry | {"kind": kind, "text": entry[kind]}


def collect(settings: list[Setting], fragments: list[dict[str, Any]]) -> dict[str, Name]:
    """By name without the prefix. Raises ValueError for a name that is ambiguous or leads nowhere."""
    names: dict[str, Name] = {}

    def add(name: str, entry: Name) -> None:
        name = name.removeprefix(PREFIX)
        if not re.fullmatch(r"[a-z][a-z0-9_]*(\.[a-z][a-z0-9_]*)*", name):
            raise ValueError(f"bad name {name}")
        if names.setdefault(name, entry) is not entry:
            raise ValueError(f"name {name} is registered twice")

    for setting in settings:
        shared = setting["scope"] == "cluster"
        for name in ([setting["name"]] if shared else []) + setting.get("aliases", []):
            add(name, {"kind": "cluster_setting" if shared else "parameter", "text": setting["name"]})
    for fragment in fragments:
        for name, entry in fragment.get("names", {}).items():
            add(name, declared(name, entry))
        for section, keys in fragment.get("sections", {}).items():
            for key in keys:
                add(f"{section}.{key}", {"kind": "same_as", "text": key})
    for name in (setting["name"] for setting in settings if setting["scope"] == "node"):
        names.setdefault(name.removeprefix(PREFIX), {"kind": "node_setting", "text": name})["names_parameter"] = True
    known = {setting["name"] for setting in settings}
    for name, entry in names.items():
        text = entry["text"]
        if (text not in names or names[text]["kind"] == "same_as" if entry["kind"] == "same_as"
                else (entry["kind"] == "key_of" or text.startswith(PREFIX)) and text not in known):
            raise ValueError(f"{name}: {text} is no setting")
    return names


def row(name: str, entry: Name) -> str:
    fields = [f".name = {literal(name)}", f".kind = SettingName::Kind::k{camel_case(entry['kind'])}",
              f".text = {literal(entry['text'])}"]
    if "form" in entry:
        fields.append(f".form = SettingName::Form::k{camel_case(entry['form'])}")
    fields += [f".{key} = {literal(entry[key])}" for key in ("on", "off", "scale", "in_force", "restricted", "names_parameter")
               if key in entry]
    return "{" + ", ".join(fields) + "},\n"


def code(names: dict[str, Name]) -> str:
    return NOTE + "".join(row(name, entry) for name, entry in sorted(names.items()))
