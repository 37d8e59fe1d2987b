// Receipts for Express on MariaDB, with mysql2/promise.
/** @import { Pool, PoolConnection, ResultSetHeader, RowDataPacket } from 'mysql2/promise' */
/** @typedef {{ status: number, body?: string, headers?: Record<string, string> }} Answer */

exports.receiptTable = `CREATE TABLE IF NOT EXISTS receipt (
  id CHAR(64) PRIMARY KEY, digest CHAR(64) NOT NULL, caller VARBINARY(255),
  status SMALLINT, headers TEXT CHARSET utf8mb4, body LONGTEXT CHARSET utf8mb4,
  created DATETIME NOT NULL DEFAULT NOW(), INDEX (caller), INDEX (created)) ENGINE = InnoDB`;

/** Commits `work` together with its response, and returns that. If it throws or refuses, everything is rolled back.
 * @param {Pool} pool
 * @param {Pick<import('express').Request, 'get' | 'res'> & { user?: { id?: string | number } }} request
 * @param {(db: PoolConnection) => Promise<Answer>} work must write through `db` only, and not begin, commit or roll back
 * @returns {Promise<Required<Answer>>} */
exports.withReceipt = async (pool, request, work) => {
  const header = request.get('Idempotency-Receipt');
  const sent = header ? header.split(',').map((receipt) => receipt.trim().split('.')) : [];
  const db = await pool.getConnection();
  try {
    // With BEGIN, each statement that follows a rollback, as after a deadlock, would be committed by itself.
    await db.query('SET autocommit = 0');
    for (const [id, digest] of sent) {
      // A concurrent duplicate waits at the INSERT. Without FOR UPDATE, the SELECT may read a snapshot that lacks the
      // response.
      await db.execute('INSERT INTO receipt (id, digest) VALUES (?, ?) ON DUPLICATE KEY UPDATE id = id', [id, digest]);
      const [rows] = await db.execute('SELECT * FROM receipt WHERE id = ? FOR UPDATE', [id]);
      const [row] = /** @type {RowDataPacket[]} */ (rows);
      if (row.status) {
        const headers = { ...JSON.parse(row.headers ?? '{}'), 'Idempotency-Receipt': `${id}.${row.digest}` };
        return { status: row.status, body: row.body, headers };
      }
    }

    const answer = await work(db);
    if (request.res?.headersSent) throw new Error('an answer was sent before the commit: return it from `work`');
    const { status, body = '', headers = {} } = answer;
    if (status >= 400 || status === 307 || status === 308) return { status, body, headers };
    for (const [id] of sent) {
      const values = [request.user?.id?.toString() ?? null, status, JSON.stringify(headers), body, id];
      const store = 'UPDATE receipt SET caller = ?, status = ?, headers = ?, body = ? WHERE id = ? AND status IS NULL';
      const { affectedRows } = /** @type {ResultSetHeader} */ ((await db.execute(store, values))[0]);
      if (affectedRows === 1) continue;
      // `work` may also have committed. A stored 500 keeps it from running again.
      await db.rollback();
      await db.execute("INSERT IGNORE INTO receipt (id, digest, status, body) VALUES (?, ?, 500, '')", sent[0]);
      await db.commit();
      throw new Error('the receipt is gone: `work` must not go on after a rollback');
    }
    await db.commit();
    return { status, body, headers: header ? { ...headers, 'Idempotency-Receipt': header } : headers };
  } finally {
    await db.rollback().then(() => db.query('SET autocommit = 1')).then(() => db.release(), () => db.destroy());
  }
};

/** Erases a user's stored responses, and returns their number. The rows stay, so that no request runs again.
 * @param {Pool} pool
 * @param {string | number} userId */
exports.eraseReceipts = async (pool, userId) => {
  const erase = "UPDATE receipt SET caller = NULL, headers = NULL, body = '' WHERE caller = ?";
  return /** @type {ResultSetHeader} */ ((await pool.execute(erase, [String(userId)]))[0]).affectedRows;
};

/** Run this daily. Keep receipts for longer than the route's records can live: 8 days by default.
 * @param {Pool} pool */
exports.deleteOldReceipts = async (pool) => {
  const batch = 'DELETE FROM receipt WHERE created < NOW() - INTERVAL 10 DAY ORDER BY created LIMIT 1000';
  while (/** @type {ResultSetHeader} */ ((await pool.query(batch))[0]).affectedRows > 0);
};
