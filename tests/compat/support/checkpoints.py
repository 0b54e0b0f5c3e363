"""Finds the last batch in a checkpoint, on MinIO or on the local disk."""
import json
import pathlib


def newest(minio, folder, log):
    return max((int(key) for key in minio.keys(f"{folder}/checkpoint/{log}/") if key.isdigit()), default=-1)


def last_entry(log):
    return max((path for path in log.iterdir() if path.name.isdigit()), key=lambda path: int(path.name))


def last_batch_ms(job):
    entries = [last_entry(pathlib.Path(query["checkpoint"]) / "offsets") for query in job["queries"]]
    return max(json.loads(entry.read_text().splitlines()[1])["batchTimestampMs"] for entry in entries)
