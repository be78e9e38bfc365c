"""This module finds the commit that an argument names, for the programs that compare commits."""

import argparse
import shutil
import subprocess

from bench.page import ROOT


def commit_of(revision: str, parser: argparse.ArgumentParser) -> str:
    """Return the short id of a revision's commit, or end the program with the parser's error."""
    if not shutil.which("git"):
        parser.error(f"git is needed to extract {revision}: install it, and run this again")
    resolve = ["git", "rev-parse", "--quiet", "--verify", "--short=8", f"{revision}^{{commit}}"]
    commit = subprocess.run(resolve, cwd=ROOT, text=True, capture_output=True, check=False).stdout.strip()
    if not commit:
        parser.error(f"{revision} is no commit of this repository")
    return commit
