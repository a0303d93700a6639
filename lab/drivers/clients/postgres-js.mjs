// The postgres.js client of package drivers.
import {setTimeout} from 'node:timers/promises'
import postgres from 'postgres'

const dsn = process.env.DSN
const sql = postgres(dsn, {query_timeout: 2, cancel_timeout: 1})

for (;;) {
  try {
    console.log((await sql.unsafe(process.env.STATEMENT))[0].id)
  } catch (error) {
    console.error(error.message)
    await setTimeout(50)
  }
}
