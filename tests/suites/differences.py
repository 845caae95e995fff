"""Puts Ombak's answers into scenarios in which it deliberately differs from the recorded Riak."""

import json
import sys
from pathlib import Path
from typing import Any


def apply(folder: Path, scenarios: list[dict[str, Any]]) -> None:
    """Changes the scenarios as the folder's differences.json says. There, null removes a member of a step."""
    differences = json.loads((folder / "differences.json").read_text(encoding="utf-8"))
    for scenario in scenarios:
        name = scenario["name"]
        if not scenario.pop("compare", True) and name not in differences:
            sys.exit(f"{name}: Riak's answers do not count, and differences.json has no others")
        for index, members in differences.get(name, {}).get("steps", {}).items():
            step = scenario["steps"][int(index)]
            for member, value in members.items():
                if value is None:
                    del step[member]
                else:
                    step[member] = value
