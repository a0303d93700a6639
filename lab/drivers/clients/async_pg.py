# The asyncpg client of package drivers.
import asyncio
import os
import sys

import asyncpg


async def session(dsn, statement):
    conn = await asyncpg.connect(dsn, timeout=3, command_timeout=3)
    try:
        while True:
            print(await conn.fetchval(statement), flush=True)
    finally:
        conn.terminate()  # close() would wait for the server


async def listen(dsn):
    conn = await asyncpg.connect(dsn, timeout=3, command_timeout=3)
    await conn.add_listener("jobs", print)
    print("waiting", flush=True)
    try:
        while True:
            await conn.execute("SELECT 1")
            await asyncio.sleep(1)
    finally:
        conn.terminate()
        print("freed", flush=True)


async def main():
    while True:
        try:
            await session(os.environ["DSN"], os.environ["STATEMENT"])
        except (OSError, asyncpg.PostgresError, asyncpg.InterfaceError, asyncpg.InternalClientError) as e:
            print(repr(e), file=sys.stderr)
            await asyncio.sleep(0.05)


if os.environ["BEHAVIOR"] == "listen":
    asyncio.run(listen(os.environ["DSN"]))
else:
    asyncio.run(main())
