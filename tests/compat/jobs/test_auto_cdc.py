"""AUTO CDC against a model: every order and batching of the same events, with repeats and kills, gives the same table."""
import itertools
import json
import pathlib
import random

import pytest
from job_commands import Jobs, produce
from nodes import wait_for
from samples import sample
from server import free_port

pytestmark = pytest.mark.spark

# Each keeps the order of `lsn`, and comes with the expression that gives `lsn` back.
SEQUENCES = [("lsn", "{}"), ("struct(nullif(lsn div 8, 0) AS file, lsn)", "{}.lsn"), ("timestamp_micros(lsn)", "unix_micros({})"),
             ("lpad(CAST(lsn AS STRING), 3, '0')", "CAST({} AS INT)")]
COLUMNS = "history INT, arrival INT, id INT, lsn INT, op STRING, level INT, seen INT"
BATCHES = 6


def history(choice):
    """The events of two keys. Few values make long runs."""
    return [{"id": choice.randrange(2), "lsn": lsn, "op": choice.choice("uuud"), "level": choice.choice([1, 1, 2, None]),
             "seen": choice.randrange(99)} for lsn in choice.sample(range(30), choice.randint(4, 16))]


def batches(choice, histories):
    """Each history arrives three times under keys of its own: at random with repeats, in its order, and backwards."""
    parts = [[] for _ in range(BATCHES)]
    for number, events in enumerate(histories):
        ordered = sorted(events, key=lambda event: event["lsn"])
        for arrival, order in enumerate([events + choice.choices(events, k=4), ordered, ordered[::-1]]):
            for event, part in zip(order, sorted(choice.choices(range(BATCHES), k=len(order))), strict=True):
                parts[part].append({"history": number, "arrival": arrival, **event})
    return [choice.sample(part, len(part)) for part in parts]


def exhaustive_batches(choice):
    """Each history of four events of a key arrives in each of its 75 orders and batchings. A last batch repeats one event of each."""
    parts = [[] for _ in range(5)]
    arrivals = [places for places in itertools.product(range(4), repeat=4) if len(set(places)) == max(places) + 1]
    for number, kinds in enumerate(itertools.product([("d", 1), ("u", 1), ("u", None)], repeat=4)):
        events = [{"history": number, "id": 0, "lsn": 5 * at, "op": op, "level": level, "seen": at} for at, (op, level) in enumerate(kinds)]
        for arrival, places in enumerate(arrivals):
            for event, part in zip([*events, choice.choice(events)], [*places, 4], strict=True):
                parts[part].append({"arrival": arrival, **event})
    return [choice.sample(part, len(part)) for part in parts]


def model(events, scd_type):
    """The rows, each with its key, its values, and in type 2 its start and its end."""
    rows = []
    distinct = {(event["history"], event["arrival"], event["id"], event["lsn"]): event for event in events}
    for key, group in itertools.groupby(sorted(distinct), lambda place: place[:3]):
        current = None
        for event in map(distinct.get, group):
            if current and (event["op"] == "d" or event["level"] != current["level"]):
                rows.append([*key, current["level"], current["seen"], current["start"], event["lsn"]])
                current = None
            if event["op"] != "d":
                current = {**event, "start": current["start"] if current else event["lsn"]}
        if current:
            rows.append([*key, current["level"], current["seen"], current["start"], None])
    return sorted(map(json.dumps, rows if scd_type == 2 else [row[:5] for row in rows if row[6] is None]))


# With one history, the lowest sequence of a batch is often high, so that it skips files of remembered events.
@pytest.mark.parametrize("count", sample([1, 30, 250, "all"], [30]))
@pytest.mark.parametrize("seed", sample(range(4), [1]))
def test_every_arrival_of_the_events_gives_the_table_of_the_model(binary, start, tmp_path, seed, count):
    choice = random.Random(f"{seed} {count}")
    server = start(cwd=tmp_path, kafka_port=free_port(), connect_port=free_port())
    jobs = Jobs(binary, server.remote, tmp_path)
    sequence, as_number = SEQUENCES[seed]
    tables = {f"{database}.type_{scd_type}": scd_type for database in ["default", "iceberg.lake"] for scd_type in [1, 2]}
    text = "".join(f"""
        CREATE STREAMING TABLE {table} FLOW AUTO CDC FROM STREAM kafka.events WITH (valueSchema = '{COLUMNS}')
        KEYS (history, arrival, id) APPLY AS DELETE WHEN op = 'd' SEQUENCE BY {sequence} COLUMNS (history, arrival, id, level, seen)
        STORED AS SCD TYPE {scd_type} {'TRACK HISTORY ON * EXCEPT (seen)' if scd_type == 2 else ''};""" for table, scd_type in tables.items())

    def rows(table):
        period = f", {as_number.format('__START_AT')} AS s, {as_number.format('__END_AT')} AS e" if tables[table] == 2 else ""
        return sorted(json.dumps(list(row.values())) for row in jobs.rows(f"SELECT history, arrival, id, level, seen{period} FROM {table}") or [])

    def has_begun_batch(count):
        return len(list(tmp_path.glob("**/type_2/offsets/[0-9]*"))) > count

    def has_committed_all(checkpoint):
        entries = [checkpoint / "offsets" / path.name for path in checkpoint.glob("commits/*") if path.name.isdigit()]
        return any(sum(json.loads(entry.read_text().splitlines()[2])["events"].values()) == len(sent) for entry in entries)

    sent = []
    parts = exhaustive_batches(choice) if count == "all" else batches(choice, [history(choice) for _ in range(count)])
    for number, batch in enumerate(filter(None, parts)):
        begun = len(list(tmp_path.glob("**/type_2/offsets/[0-9]*")))
        produce(server.bootstrap, "events", batch)
        sent += batch
        if number == 0:
            jobs.submit("cdc", "p.sql", text)
            queries = jobs.wait("cdc", lambda job: len(job["queries"]) == len(tables))["queries"]
        elif number in (2, 4):
            wait_for("a batch", lambda begun=begun: has_begun_batch(begun))
            server.kill()
            server.start()
        for query in queries:
            wait_for(query["checkpoint"], lambda query=query: has_committed_all(pathlib.Path(query["checkpoint"])))
        for table, scd_type in tables.items():
            assert rows(table) == model(sent, scd_type), (table, number, jobs.log("cdc")[-5:])
