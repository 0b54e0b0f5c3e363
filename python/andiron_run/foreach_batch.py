"""Functions of foreachBatch run in the program itself, as with a local Spark: they see its variables, its connections and its
modules. Spark Connect runs them in a worker process; the function that goes there only calls back and waits.
"""
from __future__ import annotations

import functools
import os
import threading
import traceback
from multiprocessing.connection import Connection, Listener
from typing import Any, Callable

Function = Callable[[Any, int], Any]

# The server gives the worker of a job's query a user agent of its own, by which it notes the Delta commits of each batch for a
# rewind. The thread that runs the function for that worker uses it too.
JOB_AGENT = "foreachBatch-"
THREAD = threading.local()


@functools.cache
def adapt_user_agent() -> None:
    from pyspark.sql.connect.client.core import ChannelBuilder

    original = ChannelBuilder.userAgent
    ChannelBuilder.userAgent = property(lambda self: getattr(THREAD, "agent", None) or original.fget(self))


class Caller:
    """Runs one function for a worker."""

    def __init__(self, session: Any, function: Function) -> None:
        self.own = session
        self.sessions: dict[str, Any] = {session._client._session_id: session}
        self.function = function
        self.key = os.urandom(32)
        self.listener = Listener(("127.0.0.1", 0), authkey=self.key)
        threading.Thread(target=self.serve, name="foreachBatch", daemon=True).start()

    def serve(self) -> None:
        while True:
            try:
                connection = self.listener.accept()
            except Exception:  # a caller without the key, or one that has gone
                continue
            with connection:
                self.answer(connection)

    def answer(self, connection: Connection) -> None:
        relation, session_id, batch_id, agent = connection.recv()
        try:
            if agent.startswith(JOB_AGENT):
                adapt_user_agent()
                THREAD.agent = agent
            self.function(self.session(session_id)._create_remote_dataframe(relation), batch_id)
            failure = None
        except BaseException as error:
            # Without the frame of this method.
            trace = error.__traceback__ and error.__traceback__.tb_next
            failure = "".join(traceback.format_exception(type(error), error, trace))
        connection.send(failure)

    def session(self, session_id: str) -> Any:
        """The session the batch belongs to: from PySpark 4.3 on a copy of the program's."""
        from pyspark.sql.connect.session import SparkSession

        if session_id not in self.sessions:
            address, *parameters = os.environ["SPARK_REMOTE"].split(";")
            url = ";".join([address.rstrip("/") + "/", *parameters, f"session_id={session_id}"])
            self.sessions[session_id] = SparkSession(connection=url, userId=self.own._client._user_id)
        SparkSession._active_session.session = self.sessions[session_id]
        return self.sessions[session_id]


def in_program(session: Any, function: Function) -> Function:
    """The function for the worker. It is sent as code: the worker has no module of ours."""
    caller = Caller(session, function)
    address, key = caller.listener.address, caller.key

    def call(frame: Any, batch_id: int) -> None:
        from multiprocessing.connection import Client

        plan = frame._plan
        relation = getattr(plan, "_relation_id", None) or plan._relationId
        with Client(address, authkey=key) as connection:
            client = frame.sparkSession._client
            connection.send((relation, client._session_id, batch_id, client._builder.userAgent))
            failure = connection.recv()
        if failure is not None:
            raise RuntimeError("\n" + failure)

    return call
