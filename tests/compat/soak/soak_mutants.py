"""Changes to a history without anomalies, each of which the checker must report under the right name."""
from __future__ import annotations

import math
import pickle
from collections.abc import Callable

from soak_checker import LEAK_SECONDS_MIN, anomalies, by_log
from soak_history import COPIES, PAYMENTS, Delivery, History, Position, Reading, Record, Restart, Sample, Write

Mutant = Callable[[History], None]
MUTANTS: list[tuple[str, Mutant]] = []
UNUSED = 1 << 60


def survivors(history: History) -> list[str]:
    stored = pickle.dumps(history)
    names = []
    for anomaly, mutate in MUTANTS:
        changed = pickle.loads(stored)
        mutate(changed)
        if all(name != anomaly for name, _ in anomalies(changed)):
            names.append(mutate.__name__)
    return names


def causes(anomaly: str) -> Callable[[Mutant], None]:
    return lambda mutate: MUTANTS.append((anomaly, mutate))


def transactions(history: History, outcome: str = "committed") -> list[Write]:
    return [write for write in history.writes if write.outcome == outcome and len(write.records) > 1]


def longest_log(history: History, topic: str) -> list[Record]:
    return max(by_log(record for record in history.final if record.topic == topic), key=len)


def remove(records: list[Record], gone: list[Record]) -> None:
    ids = {record.id for record in gone}
    records[:] = [record for record in records if record.id not in ids]


@causes("lost write")
def lose_a_transaction_before_it_is_read(history: History) -> None:
    gone = transactions(history)[0].records
    for records in [history.final, *(part.records for part in [*history.readings, *history.deliveries])]:
        remove(records, gone)


@causes("lost write")
def lose_a_transaction_in_doubt_that_was_read(history: History) -> None:
    write = transactions(history)[0]
    write.outcome = "unknown"
    remove(history.final, write.records)


@causes("torn transaction")
def lose_a_part_of_a_transaction(history: History) -> None:
    remove(history.final, transactions(history)[0].records[:1])


@causes("duplicate")
def append_a_record_again(history: History) -> None:
    history.final.append(history.final[0]._replace(offset=UNUSED))


@causes("inconsistent offset")
def acknowledge_an_offset_twice(history: History) -> None:
    records = transactions(history, "aborted")[0].records
    records[0] = history.final[0]._replace(id=records[0].id)


@causes("aborted read")
def deliver_an_aborted_record(history: History) -> None:
    history.deliveries[0].records.append(transactions(history, "aborted")[0].records[0])


@causes("unwritten read")
def read_what_was_not_sent(history: History) -> None:
    history.readings[0].records.append(Record(PAYMENTS, 0, UNUSED, UNUSED))


@causes("reordered write")
def swap_two_sends(history: History) -> None:
    first, second = longest_log(history, PAYMENTS)[:2]
    swapped = {first: first._replace(id=second.id), second: second._replace(id=first.id)}
    history.final = [swapped.get(record, record) for record in history.final]


@causes("write cycle")
def begin_the_first_transaction_after_the_last(history: History) -> None:
    committed = transactions(history)
    committed[0].began = committed[-1].ended + 1


@causes("read cycle")
def let_two_transactions_read_each_other(history: History) -> None:
    first = transactions(history)[0]
    second = next(write for write in transactions(history) if write.client != first.client)
    first.inputs.append(second.records[0].id)
    second.inputs.append(first.records[0].id)


@causes("reordered read")
def poll_a_record_twice(history: History) -> None:
    history.readings.append(Reading(history.readings[0].group, history.final[:1] * 2))


@causes("skipped read")
def poll_every_other_record(history: History) -> None:
    history.readings.append(Reading(history.readings[0].group, longest_log(history, COPIES)[::2]))


@causes("unseen record")
def start_the_groups_too_late(history: History) -> None:
    for reading in history.readings:
        remove(reading.records, history.final[:1])


@causes("unseen record")
def archive_a_record_without_a_delivery(history: History) -> None:
    for delivery in history.deliveries:
        remove(delivery.records, history.final[:1])


@causes("accepted twice")
def forget_an_acceptance(history: History) -> None:
    first = next(delivery for delivery in history.deliveries if delivery.accepted)
    history.deliveries.append(Delivery(first.began, first.ended + 1, first.records, first.released, first.confirmed))


@causes("delivery after acceptance")
def confirm_the_release_of_an_accepted_record(history: History) -> None:
    first = next(delivery for delivery in history.deliveries if delivery.accepted)
    history.deliveries.append(Delivery(first.ended + 1, first.ended + 2, first.records, first.confirmed, first.confirmed))


@causes("delivery after acceptance")
def deliver_everything_again_much_later(history: History) -> None:
    history.deliveries.append(Delivery(UNUSED, UNUSED, history.final, [], []))


@causes("lost release")
def archive_released_records(history: History) -> None:
    first = next(delivery for delivery in history.deliveries if delivery.released)
    for delivery in history.deliveries:
        if delivery is not first:
            remove(delivery.records, first.records)


@causes("no acceptance")
def refuse_all_acknowledgements(history: History) -> None:
    for delivery in history.deliveries:
        delivery.confirmed.clear()


@causes("no commit")
def refuse_all_commits(history: History) -> None:
    history.commits = [commit._replace(seconds=math.inf) for commit in history.commits]


@causes("lost commit")
def resume_at_the_beginning(history: History) -> None:
    history.resumptions.append(Position(UNUSED, history.final[0]))


@causes("doubled input")
def commit_the_offset_of_a_payment_twice(history: History) -> None:
    history.writes += [Write("mutant", UNUSED, UNUSED, "committed", inputs=[longest_log(history, PAYMENTS)[0].id])] * 2


@causes("fatal error")
def forget_the_state_of_a_transaction(history: History) -> None:
    history.restarts.append(Restart("mutant", "INVALID_TXN_STATE", is_fatal=True))


@causes("doubled copy")
def commit_a_copy_without_its_offset(history: History) -> None:
    history.final.append(longest_log(history, COPIES)[0]._replace(offset=UNUSED, id=UNUSED))


@causes("missing copy")
def commit_an_offset_without_its_copy(history: History) -> None:
    remove(history.final, longest_log(history, COPIES)[:1])


@causes("missing row")
def lose_a_row(history: History) -> None:
    history.tables["iceberg"].pop()


@causes("extra row")
def write_a_row_twice(history: History) -> None:
    history.tables["mirror"].append(history.tables["mirror"][0])


@causes("leak of megabytes")
def keep_memory(history: History) -> None:
    history.samples["mutant"] = [Sample(step * LEAK_SECONDS_MIN, 50 + 20 * step, 100) for step in range(12)]


@causes("leak of descriptors")
def keep_descriptors(history: History) -> None:
    history.samples["mutant"] = [Sample(step * LEAK_SECONDS_MIN, 50, 100 + 30 * step) for step in range(12)]
