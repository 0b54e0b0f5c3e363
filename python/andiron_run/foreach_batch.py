"""Functions of foreachBatch run in the program itself, as with a local Spark: they see its variables, its connections and its
modules. Spark Connect runs them in a worker process; the function that goes there only calls back and waits.
"""
from __future__ import annotations

import contextlib
import functools
import threading
import traceback
from multiprocessing.connection import Connection
from typing import Any, Callable

from andiron_run import callbacks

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
    """Runs one function for workers."""

    def __init__(self, session: Any, function: Function) -> None:
        self.own = session
        self.function = function

    def run_query(self, connection: Connection) -> None:
        """A writer can start several queries. Each has one connection and, as in Spark, one thread."""
        session = None
        with connection, contextlib.suppress(EOFError, OSError):
            while True:
                relation, batch_id, agent = connection.recv()
                try:
                    if agent.startswith(JOB_AGENT):
                        adapt_user_agent()
                        THREAD.agent = agent
                    batch = session._create_remote_dataframe(relation) if session else self.first_batch(relation)
                    session = batch._session
                    self.function(batch, batch_id)
                    failure = None
                except BaseException as error:
                    # Without the frame of this method.
                    trace = error.__traceback__ and error.__traceback__.tb_next
                    failure = "".join(traceback.format_exception(type(error), error, trace))
                # PySpark 4 releases the relation together with any frame that was made from its id.
                batch = None
                connection.send(failure)

    def first_batch(self, relation: str) -> Any:
        """A frame in the query's copy of the program's session; see crates/spark/service/engine/src/query/sink/foreach_batch.rs."""
        from pyspark.sql.connect.session import SparkSession

        from andiron_run.session import Origin, options_of, remote_of

        # As in classic PySpark, `getActiveSession` and the builder still give the program's session.
        SparkSession._active_session.session = self.own
        session_id, has_copy, _ = relation.partition("/")
        if not has_copy:
            return self.own._create_remote_dataframe(relation)
        address, *parameters = remote_of(self.own).split(";")
        url = ";".join([address.rstrip("/") + "/", *parameters, f"session_id={session_id}"])
        session = SparkSession(connection=url, userId=self.own._client._user_id)
        session._origin = Origin(options_of(self.own))
        # The finalizer calls this. PySpark's own would also shut down a pool of threads that the program's calls are using.
        session.client.close = session.client._channel.close
        # The server keeps a copy beyond its query only if a client has used it. Otherwise a function that outlasts `stop()` would get
        # a new session with the default settings. This fails if the query has ended already.
        batch = session._create_remote_dataframe(relation)
        _ = batch.isStreaming
        self.own.sparkContext._jsc.hadoopConfiguration().attach(session)
        return batch


def in_program(session: Any, function: Function) -> Function:
    """The function for the worker. It is sent as code: the worker has no module of ours."""
    connect = callbacks.listen_in_threads("foreachBatch", Caller(session, function).run_query)
    connections: list[Any] = []

    def call(frame: Any, batch_id: int) -> None:
        if not connections:
            connections.append(connect())
        plan = frame._plan
        relation = getattr(plan, "_relation_id", None) or plan._relationId
        connections[0].send((relation, batch_id, frame.sparkSession._client._builder.userAgent))
        failure = connections[0].recv()
        if failure is not None:
            raise RuntimeError("\n" + failure)

    return call
