#!/usr/bin/env python3
"""Lists the key paths of the Compose specification's JSON schema, for the test of the table in cli/stack/src/keys.

    scripts/compose-keys.py compose-spec.json "compose-go COMMIT" >cli/stack/src/keys/compose-spec.txt

The schema is `schema/compose-spec.json` in https://github.com/compose-spec/compose-go.
"""
import json
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

Schema = dict[str, Any]


def paths(root: Schema, node: Schema, parent: tuple[str, ...]) -> Iterator[str]:
    """`*` stands for a name that the user chooses. Lists add nothing to a path."""
    if "$ref" in node:
        target = root
        for part in node["$ref"].split("/")[1:]:
            target = target[part]
        yield from paths(root, target, parent)
    for same_path in [*node.get("oneOf", []), *node.get("anyOf", []), *node.get("allOf", [])]:
        yield from paths(root, same_path, parent)
    if "items" in node:
        yield from paths(root, node["items"], parent)
    for key, child in node.get("properties", {}).items():
        yield ".".join((*parent, key))
        yield from paths(root, child, (*parent, key))
    named = [child for pattern, child in node.get("patternProperties", {}).items() if pattern != "^x-"]
    for child in [*named, node.get("additionalProperties")]:
        if isinstance(child, dict):
            yield from paths(root, child, (*parent, "*"))


def main() -> None:
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    schema: Schema = json.loads(Path(sys.argv[1]).read_text(encoding="utf-8"))
    print("# The key paths of the Compose specification (https://compose-spec.io, Apache-2.0).")
    print(f"# Listed by scripts/compose-keys.py from the schema of {sys.argv[2]}.")
    print("\n".join(sorted(set(paths(schema, schema, ())))))


if __name__ == "__main__":
    main()
