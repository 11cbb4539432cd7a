"""Reads the commands and transcripts of a manual page, and writes them back.

A `console` block holds commands, each after a prompt such as `root@a1# `, and followed by its output. A command
continues after a backslash, and through a here-document that ends with `EOF`. A last line `…` stands for the rest
of the output. A comment `<!-- wait: CONDITION [on HOST] -->` delays the next command.
"""

import re
from dataclasses import dataclass

ELLIPSIS = "…"
PROMPT = re.compile(r"root@(\w+)# (.*)")
WAIT = re.compile(r"<!-- wait: (.*) -->")


@dataclass
class Step:
    line_number: int
    host: str
    command: str
    output: list[str]
    wait: str | None

    def lines(self) -> list[str]:
        return [f"root@{self.host}# {self.command}", *self.output]

    def abridge(self, output: list[str]) -> list[str]:
        """Cuts real output after as many paragraphs as this step's transcript shows."""
        if self.output[-1:] != [ELLIPSIS]:
            return output
        shown = len(paragraphs(self.output[:-1]))
        return [*"\n\n".join(paragraphs(output)[:shown]).splitlines(), ELLIPSIS]


def paragraphs(lines: list[str]) -> list[str]:
    return "\n".join(lines).split("\n\n") if lines else []


def is_incomplete(command: str) -> bool:
    return command.endswith("\\") or ("<<'EOF'" in command and not command.endswith("\nEOF"))


def parse(text: str) -> list[str | Step]:
    """Splits a page into steps and the lines between them."""
    parts: list[str | Step] = []
    in_console = False
    wait: str | None = None
    for number, line in enumerate(text.splitlines(), start=1):
        step = parts[-1] if parts and isinstance(parts[-1], Step) else None
        if line.startswith("```") or not in_console:
            in_console = line == "```console"
            if comment := WAIT.fullmatch(line):
                wait = comment[1]
            parts.append(line)
        elif step and is_incomplete(step.command):
            step.command += "\n" + line
        elif prompt := PROMPT.fullmatch(line):
            parts.append(Step(number, host=prompt[1], command=prompt[2], output=[], wait=wait))
            wait = None
        elif step:
            step.output.append(line)
        else:
            raise ValueError(f"line {number}: a console block must begin with a prompt such as `root@a1# `")
    return parts


def render(parts: list[str | Step]) -> str:
    return "".join(line + "\n" for part in parts for line in (part.lines() if isinstance(part, Step) else [part]))
