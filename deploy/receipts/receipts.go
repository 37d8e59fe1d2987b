// Receipts for Go on SQLite. Open the database with a busy timeout, so that a concurrent duplicate waits.
package main

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"log"
	"maps"
	"net/http"
	"net/http/httptest"
	"strings"
)

const receiptTable = `CREATE TABLE IF NOT EXISTS receipt (id TEXT PRIMARY KEY, digest TEXT NOT NULL, caller TEXT,
		status INT, headers BLOB, body BLOB, created TEXT DEFAULT CURRENT_TIMESTAMP);
	CREATE INDEX IF NOT EXISTS receipt_caller ON receipt (caller);
	CREATE INDEX IF NOT EXISTS receipt_age ON receipt (created)`

// Erases a caller's stored responses. The rows stay, so that no request runs again.
const eraseReceipts = `UPDATE receipt SET caller = NULL, headers = NULL, body = NULL WHERE caller = ?`

// Run this daily. Keep receipts for longer than the route's records can live: 8 days by default.
const deleteOldReceipts = `DELETE FROM receipt WHERE created < datetime('now', '-10 days')`

var storedHeaders = []string{"Content-Type", "Location", "ETag"}

type receiptTxKey struct{}

// receiptTx is the transaction through which a handler behind keepReceipts must write. It must not commit or roll back.
func receiptTx(r *http.Request) *sql.Tx { return r.Context().Value(receiptTxKey{}).(*sql.Tx) }

// keepReceipts is a middleware that holds back next's response until the commit. caller returns the signed-in user. Put
// routing, sign-in and compression outside of it.
func keepReceipts(db *sql.DB, caller func(*http.Request) string, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		header := r.Header.Get("Idempotency-Receipt")
		var headers http.Header
		status, body, stored, err := withReceipt(db, header, func(tx *sql.Tx) (int, []byte, error) {
			held := httptest.NewRecorder()
			maps.Copy(held.Header(), w.Header().Clone())
			next.ServeHTTP(held, r.WithContext(context.WithValue(r.Context(), receiptTxKey{}, tx)))
			headers = held.Header()
			// A cancelled handler may return without a status, which would count as 200.
			if err := r.Context().Err(); err != nil {
				return 0, nil, err
			}
			return held.Code, held.Body.Bytes(), storeHeaders(tx, header, caller(r), headers)
		})
		if err == nil && headers == nil {
			headers, err = findHeaders(db, stored)
		}
		if err != nil {
			log.Print(err)
			http.Error(w, "internal error", http.StatusInternalServerError)
			return
		}
		maps.Copy(w.Header(), headers)
		if stored != "" {
			w.Header().Set("Idempotency-Receipt", stored)
		}
		w.WriteHeader(status)
		w.Write(body)
	})
}

// withReceipt commits work together with its response. If work fails or refuses the request, everything is rolled back.
// header is the request's Idempotency-Receipt, and stored is the one for the response. After an error, respond with 500
// and send no result.
func withReceipt(db *sql.DB, header string, work func(*sql.Tx) (int, []byte, error)) (status int, body []byte, stored string, err error) {
	tx, err := db.Begin()
	if err != nil {
		return 0, nil, "", err
	}
	defer tx.Rollback()
	ids, digests := parseReceipts(header)
	for i, id := range ids {
		// A concurrent duplicate waits here. A transaction that reads first would get SQLITE_BUSY instead.
		err = tx.QueryRow(`INSERT INTO receipt (id, digest) VALUES (?, ?) ON CONFLICT DO UPDATE SET id = id
			RETURNING digest, ifnull(status, 0), body`, id, digests[i]).Scan(&stored, &status, &body)
		if err != nil || status != 0 {
			return status, body, id + "." + stored, err
		}
	}
	status, body, err = work(tx)
	if err != nil || status >= 400 || status == 307 || status == 308 {
		return status, body, "", err
	}
	for _, id := range ids {
		result, err := tx.Exec(`UPDATE receipt SET status = ?, body = ? WHERE id = ? AND status IS NULL`, status, body, id)
		if err != nil {
			return 0, nil, "", err
		}
		if rows, _ := result.RowsAffected(); rows != 1 {
			tx.Rollback() // The work may be committed already. A stored 500 keeps it from running again.
			_, err = db.Exec(`INSERT OR IGNORE INTO receipt (id, digest, status) VALUES (?, ?, 500)`, ids[0], digests[0])
			return 0, nil, "", errors.Join(errors.New("the receipt is gone: the handler must not go on after a rollback"), err)
		}
	}
	return status, body, header, tx.Commit()
}

func parseReceipts(header string) (ids, digests []string) {
	for receipt := range strings.FieldsSeq(strings.ReplaceAll(header, ",", " ")) {
		id, digest, _ := strings.Cut(receipt, ".")
		ids, digests = append(ids, id), append(digests, digest)
	}
	return ids, digests
}

func storeHeaders(tx *sql.Tx, receipts, caller string, all http.Header) error {
	kept := http.Header{}
	for _, name := range storedHeaders {
		if value := all.Get(name); value != "" {
			kept.Set(name, value)
		}
	}
	text, err := json.Marshal(kept)
	ids, _ := parseReceipts(receipts)
	for i := 0; i < len(ids) && err == nil; i++ {
		_, err = tx.Exec(`UPDATE receipt SET caller = ?, headers = ? WHERE id = ? AND status IS NULL`, caller, text, ids[i])
	}
	return err
}

func findHeaders(db *sql.DB, receipt string) (headers http.Header, err error) {
	id, _, _ := strings.Cut(receipt, ".")
	var text []byte
	query := `SELECT ifnull(headers, '{"Content-Type": ["application/json"]}') FROM receipt WHERE id = ?`
	if err = db.QueryRow(query, id).Scan(&text); err == nil {
		err = json.Unmarshal(text, &headers)
	}
	return headers, err
}
