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


async def main():
    while True:
        try:
            await session(os.environ["DSN"], os.environ["STATEMENT"])
        except (OSError, asyncpg.PostgresError, asyncpg.InterfaceError, asyncpg.InternalClientError) as e:
            print(repr(e), file=sys.stderr)
            await asyncio.sleep(0.05)


asyncio.run(main())
