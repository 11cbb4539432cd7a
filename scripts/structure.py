#!/usr/bin/env python3
"""Checks the rules of docs/internals/architecture.md that the compiler cannot: no cycles between a module's folders, no undeclared
imports, no file written without DurableFile, no type name used twice, the layers in INDEPENDENT, and the limits in RESTRICTED.

SwiftPM refuses circles between modules. Within one, a folder uses another if it names a type that is declared there.
  scripts/structure.py [--show]    --show also prints the folders from the bottom up
"""
import collections
import graphlib
import json
import pathlib
import re
import subprocess
import sys

ROOT = pathlib.Path(__file__).resolve().parent.parent
MODULES = sorted(path.name for path in (ROOT / "Sources").iterdir())
PROSE = re.compile(r'""".*?"""|"(?:\\.|[^"\\\n])*"|//[^\n]*', re.S)
DECLARATION = r"(?:@\w+ )*(?:package |public )?(?:final |indirect )?(?:class|struct|enum|protocol|actor|typealias) (\w+)"
BACKENDS = ["Galera", "MariaDBServer"]
# A module, and the modules on which it must not depend, directly or through others.
INDEPENDENT = {
    "Platform": ["Probes", "ReplicatedLog", "WANLink"],
    "Prefetch": BACKENDS,
    "RowCheck": BACKENDS,
    "Backups": BACKENDS,
    "Importer": BACKENDS,
    "Galera": BACKENDS,
    "MariaDBServer": BACKENDS,
    "Agent": ["Restore"],
}
# A pattern, the modules in which it must not occur, and what to do instead.
RESTRICTED = [
    (
        r"ContinuousClock|\bDate\(\)|Date\.now|Task\.sleep|schedule(?:Repeated)?Task",
        ["ClusterCore", "Jobs", "Replication", "Reconciler", "Verification", "Orphans", "Galera", "Agent"],
        "use the injected NodeClock",
    ),
    (r"continuity\.record[\w.?]* = ", ["Galera"], "add a method to SiteContinuity"),
    (r"\b(?:as[?!]|is) (?:GaleraBackend|MariaDBBackend|WitnessBackend)\b", MODULES, "add a capability to the backend"),
    (
        r"replication\.mode\b",
        [module for module in MODULES if module not in ["Agent", "CLI", "Config", "Galera"]],
        "ask DatabaseCapabilities",
    ),
]


def uses_between_folders(module):
    """folder -> folder that it uses -> the places where it does."""
    top = ROOT / "Sources" / module
    files = {path.relative_to(top): PROSE.sub("", path.read_text()) for path in sorted(top.rglob("*.swift"))}
    homes = {name: str(path.parent) for path, code in files.items() for name in re.findall("(?m)^" + DECLARATION, code)}
    uses = {str(path.parent): collections.defaultdict(list) for path in files}
    for path, code in files.items():
        names = set(re.findall(r"(?<![.\w])[A-Z]\w+", code)) - set(re.findall(DECLARATION, code))
        for name in sorted(names & homes.keys()):
            if homes[name] != str(path.parent):
                uses[str(path.parent)][homes[name]].append(f"{path.name} names {name}")
    return uses


def circles(module):
    uses = uses_between_folders(module)
    try:
        order = list(graphlib.TopologicalSorter(uses).static_order())
    except graphlib.CycleError as error:
        circle = error.args[1][::-1]
        steps = [f"  {a} -> {b}: {', '.join(uses[a][b][:3])}" for a, b in zip(circle, circle[1:])]
        return [f"these folders of Sources/{module} use each other in a circle; move what they share downwards:", *steps]
    if "--show" in sys.argv:
        for folder in order:
            print(f"{module}/{folder}: {' '.join(sorted(uses[folder]))}")
    return []


def package_targets() -> dict[str, dict]:
    package = json.loads(subprocess.check_output(["swift", "package", "--package-path", ROOT, "dump-package"]))
    return {target["name"]: target for target in package["targets"]}


def dependencies(module: str, targets: dict[str, dict]) -> set[str]:
    named = {other["byName"][0] for other in targets[module]["dependencies"] if "byName" in other}
    return named.union(*(dependencies(name, targets) for name in named))


def broken_layers(targets: dict[str, dict]) -> list[str]:
    return [
        f"{module} depends on {name}; move what they share downwards"
        for module, forbidden in INDEPENDENT.items()
        for name in sorted(dependencies(module, targets).intersection(forbidden))
    ]


def stray_imports(targets):
    """SwiftPM builds a module again only for a change in one that it names. With another, the program crashes after a quick build."""
    lines = []
    for module, target in targets.items():
        named = [other["byName"][0] for other in target["dependencies"] if "byName" in other]
        folder = target.get("path") or ("Tests/" if target["type"] == "test" else "Sources/") + module
        lines += [
            f"{path.relative_to(ROOT)} imports {name}, which Package.swift does not name for {module}"
            for path in sorted((ROOT / folder).rglob("*.swift"))
            for name in re.findall(r"(?m)^(?:@\w+ )?import (\w+)", path.read_text())
            if name in targets and name not in named
        ]
    return lines


def unsynced_writes():
    """A file that is created or renamed without a sync may be empty or missing after a power cut."""
    calls = r"\.(?:moveItem|copyItem|createFile|createDirectory|createSymbolicLink)\(|\.write\(to(?:File:|: URL)|(?<![.\w])rename\("
    return [
        f"{path.relative_to(ROOT)} calls {call}…); use DurableFile"
        for path in sorted((ROOT / "Sources").rglob("*.swift"))
        if path.name != "DurableFile.swift" and "ReplicatedLog" not in path.parts
        for call in re.findall(calls, PROSE.sub("", path.read_text()))
    ]


def duplicate_names() -> list[str]:
    homes = collections.defaultdict(list)
    for path in sorted((ROOT / "Sources").rglob("*.swift")):
        for name in re.findall("(?m)^" + DECLARATION, path.read_text()):
            homes[name].append(str(path.relative_to(ROOT)))
    return [f"{name} is declared in {' and '.join(paths)}; rename one" for name, paths in homes.items() if len(paths) > 1]


def restricted_uses() -> list[str]:
    return [
        f"{path.relative_to(ROOT)} uses {found}; {advice}"
        for pattern, modules, advice in RESTRICTED
        for module in modules
        for path in sorted((ROOT / "Sources" / module).rglob("*.swift"))
        for found in re.findall(pattern, PROSE.sub("", path.read_text()))
    ]


if __name__ == "__main__":
    targets = package_targets()
    problems = [line for module in MODULES for line in circles(module)] + stray_imports(targets) + unsynced_writes()
    problems += broken_layers(targets) + duplicate_names() + restricted_uses()
    sys.exit("\n".join(problems) or None)
