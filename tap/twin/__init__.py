"""Runs one workload on a plain PostgreSQL server and on set-ups of pgquorum, and compares them (README.md)."""
import pathlib

ROOT = pathlib.Path(__file__).resolve().parents[2]
