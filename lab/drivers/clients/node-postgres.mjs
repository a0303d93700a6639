// The node-postgres client of package drivers.
import {setTimeout} from 'node:timers/promises'
import pg from 'pg'

const dsn = process.env.DSN
const pool = new pg.Pool({
  connectionString: dsn,
  connectionTimeoutMillis: 3000,
  query_timeout: 3000,
  keepAlive: true,
  keepAliveInitialDelayMillis: 2000,
})
pool.on('error', error => console.error(error.message)) // an idle connection was terminated

if (process.env.BEHAVIOR === 'listen') {
  const listener = await pool.connect()
  await listener.query('LISTEN jobs')
  console.log('waiting')
  await new Promise(resolve => listener.on('error', resolve))
  console.log('freed')
  process.exit()
}

for (;;) {
  try {
    console.log((await pool.query(process.env.STATEMENT)).rows[0].id)
  } catch (error) {
    console.error(error.message)
    await setTimeout(50)
  }
}
