# The libpq client of package drivers, through psycopg2.
import os
import sys
import time

import psycopg2

dsn, statement = os.environ["DSN"], os.environ["STATEMENT"]
while True:
    try:
        conn = psycopg2.connect(dsn)
        conn.autocommit = True
        cursor = conn.cursor()
        while True:
            cursor.execute(statement)
            print(cursor.fetchone()[0], flush=True)
    except psycopg2.Error as e:
        print(e, file=sys.stderr)
        time.sleep(0.05)
