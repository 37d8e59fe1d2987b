// A shop with Go on SQLite, around the example in deploy/receipts.
// src/shop.rs describes its commands and answers.
package main

import (
	"database/sql"
	"encoding/json"
	"fmt"
	"log"
	"net/http"
	"os"
	"time"

	_ "github.com/mattn/go-sqlite3"
)

// The reference is not unique, so a second execution leaves a second row.
const orderTable = `CREATE TABLE IF NOT EXISTS orders (id INTEGER PRIMARY KEY, caller TEXT, reference TEXT, amount INT);
	CREATE INDEX IF NOT EXISTS orders_reference ON orders (reference)`

const stock = 100

type order struct {
	Reference string `json:"reference"`
	Amount    int    `json:"amount"`
	DelayMs   int    `json:"delay_ms"`
	PauseMs   int    `json:"pause_after_rollback_ms"`
	Commits   bool   `json:"commits"`
}

func caller(r *http.Request) string { return r.Header.Get("Authorization") }

func throttle(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, err := os.Stat(os.Getenv("BUSY")); err == nil {
			http.Error(w, "busy", http.StatusTooManyRequests)
			return
		}
		next.ServeHTTP(w, r)
	})
}

// placeOrder is a handler that calls fail after an error of the database.
func placeOrder(fail func(http.ResponseWriter, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		var asked order
		if err := json.NewDecoder(r.Body).Decode(&asked); err != nil || asked.Amount < 1 {
			http.Error(w, "invalid", http.StatusBadRequest)
			return
		}
		if asked.PauseMs > 0 {
			must(receiptTx(r).Exec(`ROLLBACK`))
			if !asked.Commits { // otherwise SQLite commits each statement by itself
				must(receiptTx(r).Exec(`BEGIN`))
			}
			log.Print("rolled back ", asked.Reference)
			time.Sleep(time.Duration(asked.PauseMs) * time.Millisecond)
		}
		var id int64
		insert := `INSERT INTO orders (caller, reference, amount) VALUES (?, ?, ?) RETURNING id`
		err := receiptTx(r).QueryRowContext(r.Context(), insert, caller(r), asked.Reference, asked.Amount).Scan(&id)
		if err != nil {
			fail(w, err)
			return
		}
		select {
		case <-time.After(time.Duration(asked.DelayMs) * time.Millisecond):
		case <-r.Context().Done():
			return
		}
		if asked.Amount > stock {
			http.Error(w, "sold out", http.StatusConflict)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		w.Header().Set("Location", fmt.Sprintf("/orders/%d", id))
		w.WriteHeader(http.StatusCreated)
		json.NewEncoder(w).Encode(map[string]int64{"order": id})
	}
}

func serve(db *sql.DB) error {
	answers := func(w http.ResponseWriter, err error) { http.Error(w, err.Error(), http.StatusInternalServerError) }
	panics := func(_ http.ResponseWriter, err error) { panic(err) }
	http.Handle("/orders/answers/", keepReceipts(db, caller, throttle(placeOrder(answers))))
	inner := keepReceipts(db, caller, placeOrder(panics))
	http.Handle("/orders/panics/", throttle(http.TimeoutHandler(inner, time.Minute, "")))
	http.HandleFunc("/count", func(w http.ResponseWriter, r *http.Request) {
		var orders int
		count := `SELECT count(*) FROM orders WHERE caller = ? AND reference = ?`
		if err := db.QueryRow(count, caller(r), r.URL.Query().Get("reference")).Scan(&orders); err != nil {
			answers(w, err)
			return
		}
		fmt.Fprint(w, orders)
	})
	return http.ListenAndServe("127.0.0.1:"+os.Getenv("PORT"), nil)
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func main() {
	options := "?_busy_timeout=2000&_journal_mode=WAL&_synchronous=FULL&_foreign_keys=on"
	db := must(sql.Open("sqlite3", os.Getenv("DATABASE")+options))
	must(db.Exec(orderTable + ";" + receiptTable))
	switch os.Args[1] {
	case "cleanup":
		must(db.Exec(deleteOldReceipts))
	case "erase":
		fmt.Println(must(must(db.Exec(eraseReceipts, os.Args[2])).RowsAffected()))
	default:
		log.Fatal(serve(db))
	}
}
