// The waiting node-postgres client of package drivers.
import {setTimeout} from 'node:timers/promises'
import pg from 'pg'

async function open() {
  const client = new pg.Client({connectionString: process.env.DSN})
  const failed = new Promise(resolve => client.on('error', resolve))
  await client.connect()
  return {client, failed}
}

const [pooled, listener, querier] = await Promise.all([open(), open(), open()])
await listener.client.query('LISTEN jobs')
console.log('waiting')

await querier.client.query('SELECT pg_sleep(3600)').catch(error => console.error(error.message))
await Promise.all([listener.failed, pooled.failed])

console.log('freed')
await setTimeout(3600_000)
