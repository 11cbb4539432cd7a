"""What may differ between a transcript and the output of another run."""

import re

TOKEN = r"\bwolfscale-[\w-]{60,}"
GTID = r"\b(\d+-\d+)-\d+\b"
# Commands poll for their progress, so a run may print any number of these lines.
PROGRESS = re.compile(r"  ([a-z]+ing\b|the agent is still )")

# Applied in this order.
VARYING = [
    (TOKEN, "TOKEN"),
    (r"\b[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}\b", "UUID"),
    (r"\b\d{4}-\d\d-\d\d[T ]\d\d:?\d\d:?\d\d(\.\d+)?", "TIME"),
    (r"\b\d{8}-\d{6}\b", "BACKUP"),
    (GTID, r"\1-N"),
    (r"\b(LSN|term) \d+", r"\1 N"),
    (r"\b10\.11\.\d+\S*", "10.11.N"),
    (r"\b(\d+ min )?\d+(\.\d+)? (ms|s|min)\b", "DURATION"),
    (r", lately only .* of them", ""),
    (r"\b\d+(\.\d+)? [KMG]?B\b", "SIZE"),
    (r"(?<=\S) +", " "),
]


def masked(lines: list[str]) -> list[str]:
    lines = [line for line in lines if not PROGRESS.match(line)]
    for pattern, replacement in VARYING:
        lines = [re.sub(pattern, replacement, line) for line in lines]
    return lines


def copied_values(transcript: list[str], output: list[str]) -> dict[str, str]:
    """Maps each token and GTID of a transcript to this run's. The reader copies these into later commands."""

    def values(lines: list[str]) -> list[str]:
        return [match[0] for match in re.finditer(f"{TOKEN}|(?<=--to-gtid ){GTID}", "\n".join(lines))]

    return dict(zip(values(transcript), values(output), strict=False))
