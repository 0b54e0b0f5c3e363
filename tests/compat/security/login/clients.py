"""Four client libraries. For each login they write the numbers below `records` and return those that they read, or their error."""
import concurrent.futures
import contextlib
import dataclasses
import itertools
import json
import logging.handlers
import pathlib
import re
import subprocess
import time

import confluent_kafka
from nodes import wait_for, write_properties
from peers import needs, tool_command
from secured import PACKAGE, jaas

HERE = pathlib.Path(__file__).resolve().parent
GO_CLIENT = HERE.parents[1] / "kafka/go"
PAUSE_SECONDS = 0.02


@dataclasses.dataclass
class Login:
    """`ca` and `certificate` are PEM files. The password of OAUTHBEARER is a token; Java's client fetches its own."""

    topic: str
    address: str
    protocol: str
    ca: str
    certificate: str = ""
    mechanism: str = ""
    user: str = ""
    password: str = ""
    records: int = 1


def output_lines(command, **options):
    done = subprocess.run(command, capture_output=True, text=True, timeout=600, **options)
    assert done.returncode == 0, done.stdout + done.stderr[-4000:]
    return done.stdout.splitlines()


def java_properties(login, issuer):
    properties = {"topic": login.topic, "records": login.records, "bootstrap.servers": login.address, "security.protocol": login.protocol,
                  "ssl.truststore.type": "PEM", "ssl.truststore.location": login.ca, "fetch.max.wait.ms": 10, "retry.backoff.ms": 10}
    if login.certificate:
        properties |= {"ssl.keystore.type": "PEM", "ssl.keystore.location": login.certificate}
    if login.mechanism:
        properties |= {"sasl.mechanism": login.mechanism, "sasl.jaas.config": jaas(login.mechanism, username=login.user, password=login.password)}
    if login.mechanism == "OAUTHBEARER":
        properties |= {"sasl.jaas.config": jaas(login.mechanism, clientId=login.user, clientSecret="any"),
                       "sasl.login.callback.handler.class": f"{PACKAGE}.oauthbearer.OAuthBearerLoginCallbackHandler",
                       "sasl.oauthbearer.token.endpoint.url": issuer.url}
    return properties


def java(logins, issuer, folder):
    files = [write_properties(folder / login.topic, java_properties(login, issuer)) for login in logins]
    return output_lines(tool_command(issuer.java_option, HERE / "Logins.java", *files))


def franz_go(logins, *_):
    needs("franz-go", "go")
    return output_lines(["go", "run", ".", "logins", ""], cwd=GO_CLIENT, input=json.dumps(list(map(dataclasses.asdict, logins))))[:-1]


def librdkafka(logins, *_):
    with concurrent.futures.ThreadPoolExecutor(8) as pool:
        return list(pool.map(librdkafka_round_trip, logins))


def librdkafka_round_trip(login):
    errors, delivered = [], []
    config = {"bootstrap.servers": login.address, "security.protocol": login.protocol, "ssl.ca.location": login.ca, "log_level": 0}
    if login.certificate:
        config |= {"ssl.certificate.location": login.certificate, "ssl.key.location": login.certificate}
    if login.mechanism:
        config |= {"sasl.mechanism": login.mechanism, "sasl.username": login.user, "sasl.password": login.password}
    if login.mechanism == "OAUTHBEARER":
        config["oauth_cb"] = lambda _: (login.password, time.time() + 3600)

    producer = confluent_kafka.Producer({**config, "enable.idempotence": True, "error_cb": errors.append})
    for number in range(login.records):
        producer.produce(login.topic, str(number), on_delivery=lambda error, _: delivered.append(error))
        wait_for("a response", lambda: producer.flush(0.1) == 0 or re.search("code=_SSL|SSL alert|_AUTHENTICATION", str(errors)), 60)
        if delivered[number:] != [None]:
            return str([*errors, *delivered])
        time.sleep(PAUSE_SECONDS)

    with contextlib.closing(confluent_kafka.Consumer({**config, "group.id": "unused", "enable.auto.commit": False})) as consumer:
        consumer.assign([confluent_kafka.TopicPartition(login.topic, 0, 0)])
        return " ".join(message.value().decode() for message in consumer.consume(login.records, 60))


def kafka_python(logins, *_):
    logger, log = logging.getLogger("kafka.net.manager"), logging.handlers.BufferingHandler(10_000)
    logger.addHandler(log)
    try:
        return [kafka_python_round_trip(login, log) for login in logins]
    finally:
        logger.removeHandler(log)


def kafka_python_round_trip(login, log):
    # The environment of PySpark 4, which also collects this file, has no kafka-python.
    import kafka
    from kafka.net.sasl.oauth import AbstractTokenProvider

    class TokenProvider(AbstractTokenProvider):
        def token(self):
            return login.password

    config = {"bootstrap_servers": login.address, "security_protocol": login.protocol, "ssl_cafile": login.ca,
              "ssl_certfile": login.certificate or None, "sasl_mechanism": login.mechanism or None, "sasl_plain_username": login.user,
              "sasl_plain_password": login.password, "sasl_oauth_token_provider": TokenProvider()}

    # It repeats a refused login until the timeout, and only logs the reason.
    log.flush()
    for timeout_ms in 250, 1000, 5000, 30_000:
        with contextlib.suppress(kafka.errors.KafkaTimeoutError):
            producer = kafka.KafkaProducer(bootstrap_timeout_ms=timeout_ms, **config)
            break
        reasons = str([record.getMessage() for record in log.buffer])
        if re.search("SSL|SaslAuthenticationFailed|socket disconnected", reasons) or timeout_ms == 30_000:
            return reasons

    with contextlib.closing(producer):
        for number in range(login.records):
            producer.send(login.topic, b"%d" % number).get(60)
            time.sleep(PAUSE_SECONDS)
    with contextlib.closing(kafka.KafkaConsumer(login.topic, auto_offset_reset="earliest", consumer_timeout_ms=60_000, **config)) as consumer:
        return " ".join(message.value.decode() for message in itertools.islice(consumer, login.records))
