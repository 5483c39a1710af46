'use strict'
// One attempt to write with some credentials; scenarios.md has its file.

const { readFileSync } = require('fs')
const { setTimeout: sleep } = require('timers/promises')
const { Kafka, logLevel } = require('kafkajs')

async function logIn(file) {
  const l = Object.fromEntries(readFileSync(file, 'utf8').trim().split('\n').map((line) => line.split(/=(.*)/)))
  const pair = l.pair ? readFileSync(l.pair) : undefined
  const oauthBearerProvider = async () => ({ value: l.secret })
  const producer = new Kafka({
    brokers: [l.bootstrap],
    logLevel: logLevel.NOTHING,
    connectionTimeout: l.seconds * 1000,
    reauthenticationThreshold: 1000,
    retry: { retries: 2, initialRetryTime: 50 },
    ssl: l.protocol.endsWith('SSL') && { ca: readFileSync(l.ca), key: pair, cert: pair },
    sasl: l.mechanism ? { mechanism: l.mechanism, username: l.user, password: l.secret, oauthBearerProvider } : undefined,
  }).producer()
  try {
    await producer.connect()
    for (let n = 0; n < l.records; n++) {
      await producer.send({ topic: l.topic, messages: [{ value: 'x' }] })
      await sleep(100)
    }
  } finally {
    await producer.disconnect()
  }
}

module.exports = { logIn }
