#!/usr/bin/env python3
"""Checks a ledger that `storm.py --keep` has saved."""

import argparse
import sys

import ledger
from plants import plant_all
from report import report

if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("ledger", help="read this ledger.gz")
    parser.add_argument("--plant", action="store_true", help="plant violations, and fail unless each is detected")
    options = parser.parse_args()
    rows = ledger.load(options.ledger)
    sys.exit(int(not plant_all(rows)) if options.plant else report(rows))
