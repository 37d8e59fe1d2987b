// A shop with Express on MariaDB, around the example in deploy/receipts.
// src/shop.rs describes its commands and answers.
const { existsSync } = require('node:fs');
const { setTimeout: sleep } = require('node:timers/promises');
const axios = require('axios');
const express = require('express');
const { rateLimit } = require('express-rate-limit');
const { body, validationResult } = require('express-validator');
const mysql = require('mysql2/promise');
const { deleteOldReceipts, eraseReceipts, receiptTable, withReceipt } = require('./receipts.js');

const STOCK = 100;

// The reference is not unique, so a second execution leaves a second row.
const orderTable = `CREATE TABLE IF NOT EXISTS orders (id SERIAL PRIMARY KEY, caller VARCHAR(100) NOT NULL,
  reference VARCHAR(100) NOT NULL, amount INT NOT NULL, INDEX (reference)) ENGINE = InnoDB`;

const pool = mysql.createPool({
  host: '127.0.0.1', port: Number(process.env.DATABASE), user: 'root', database: 'shop', connectionLimit: 24,
});

/** Calls another service, and does not catch its errors: Express then answers with that service's status.
 * @param {string | undefined} url */
async function notify(url) {
  if (url) await axios.post(url, {}, { proxy: false });
}

/** @param {mysql.PoolConnection} db
 * @param {Pick<express.Request, 'get' | 'body'>} request */
async function createOrder(db, request) {
  if (request.body.pause_after_rollback_ms) {
    await db.rollback();
    console.error('rolled back', request.body.reference);
    await sleep(request.body.pause_after_rollback_ms);
  }
  const insert = 'INSERT INTO orders (caller, reference, amount) VALUES (?, ?, ?)';
  const values = [request.get('Authorization'), request.body.reference, request.body.amount];
  const [order] = /** @type {[mysql.ResultSetHeader, unknown]} */ (await db.execute(insert, values));
  if (request.body.commits) await db.commit();
  await sleep(request.body.delay_ms ?? 0);
  const headers = { Location: `/orders/${order.insertId}` };
  return { status: 201, body: JSON.stringify({ order: order.insertId }), headers };
}

const isBusy = () => existsSync(String(process.env.BUSY));
const throttle = rateLimit({ limit: 0, skip: () => !isBusy(), windowMs: 1000, validate: false });
const rules = body('amount').isInt({ min: 1 });

const app = express().set('strict routing', true).use(express.json());

app.use((request, _response, next) => {
  Object.assign(request, { user: { id: request.get('Authorization') } });
  next();
});

// This handler returns its refusals.
app.post('/orders/returns/', rules, async (request, response) => {
  const answer = await withReceipt(pool, request, async (db) => {
    if (isBusy()) return { status: 429 };
    const errors = validationResult(request);
    if (!errors.isEmpty()) return { status: 400, body: JSON.stringify(errors.array()) };
    const placed = await createOrder(db, request);
    await notify(request.body.notify_before_commit);
    return request.body.amount > STOCK ? { status: 409 } : placed;
  });
  await notify(request.body.notify_after_commit);
  response.status(answer.status).type('json').set(answer.headers).send(answer.body);
});

// This one throws them. It has a middleware for throttling, and a savepoint as its own transaction.
app.post('/orders/throws/', throttle, rules, async (request, response) => {
  if (!validationResult(request).isEmpty()) throw Object.assign(new Error('invalid'), { status: 400 });
  const answer = await withReceipt(pool, request, async (db) => {
    await db.query('SAVEPOINT own');
    const placed = await createOrder(db, request);
    await db.query('RELEASE SAVEPOINT own');
    if (request.body.amount > STOCK) throw Object.assign(new Error('sold out'), { status: 409 });
    return placed;
  });
  response.status(answer.status).type('json').set(answer.headers).send(answer.body);
});

app.get('/count', async (request, response) => {
  const select = 'SELECT id FROM orders WHERE caller = ? AND reference = ?';
  const [orders] = await pool.execute(select, [String(request.get('Authorization')), String(request.query.reference)]);
  response.json(orders);
});

async function main() {
  if (process.argv[2] !== 'serve') {
    if (process.argv[2] === 'erase') console.log(await eraseReceipts(pool, process.argv[3]));
    else await deleteOldReceipts(pool);
    await pool.end();
    return;
  }
  await pool.query(orderTable);
  await pool.query(receiptTable);
  app.listen(Number(process.env.PORT), '127.0.0.1', (error) => {
    if (error) throw error;
  });
}

main();
