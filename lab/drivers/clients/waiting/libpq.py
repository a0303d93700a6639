# The waiting libpq client of package drivers, through psycopg2.
import contextlib
import os
import select
import signal

import psycopg2

pooled, listener, querier = (psycopg2.connect(os.environ["DSN"]) for _ in range(3))
listener.autocommit = True
listener.cursor().execute("LISTEN jobs")
print("waiting", flush=True)

with contextlib.suppress(psycopg2.Error):
    querier.cursor().execute("SELECT pg_sleep(3600)")
with contextlib.suppress(psycopg2.Error):
    while True:
        select.select([listener], [], [])
        listener.poll()

print("freed", flush=True)
signal.pause()
