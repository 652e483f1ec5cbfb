package fence_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"log"
	"time"

	"github.com/raftlock/raftlock/fence"
)

// openInvoices opens a database for the examples. They need a SQL driver, which this module does not
// depend on, so go test only compiles them here. The module tests/stores runs them.
func openInvoices() *sql.DB {
	db, err := sql.Open("sqlite", ":memory:") // import _ "modernc.org/sqlite"
	if err != nil {
		log.Fatal(err)
	}
	db.SetMaxOpenConns(1) // each connection would have its own database
	if _, err := db.Exec("CREATE TABLE invoices (customer TEXT)"); err != nil {
		log.Fatal(err)
	}
	return db
}

// A holder that has lost its lock cannot write after the next holder.
func ExampleDB_Tx() {
	ctx, db := context.Background(), openInvoices()
	defer db.Close()
	fenced := fence.NewDB(db, fence.SQLite)
	if err := fenced.CreateTable(ctx); err != nil {
		log.Fatal(err)
	}
	for _, token := range []int64{42, 41} { // client.Do passes the token to your function
		err := fenced.Tx(ctx, "invoices", token, func(tx *sql.Tx) error {
			_, err := tx.ExecContext(ctx, "INSERT INTO invoices VALUES ('ada')")
			return err
		})
		switch {
		case errors.Is(err, fence.ErrStale):
			fmt.Println(token, "is stale")
		case err != nil:
			log.Fatal(err)
		default:
			fmt.Println(token, "committed")
		}
	}
	// Prints:
	// 42 committed
	// 41 is stale
}

// A job that is repeated after a crash commits its result only once.
func ExampleDB_Once() {
	ctx, db := context.Background(), openInvoices()
	defer db.Close()
	fenced := fence.NewDB(db, fence.SQLite)
	if err := fenced.CreateTable(ctx); err != nil {
		log.Fatal(err)
	}
	due := time.Date(2030, time.March, 1, 2, 0, 0, 0, time.UTC)
	for _, token := range []int64{41, 42} { // schedule.Run passes due and the token to your job
		ran, err := fenced.Once(ctx, "billing", token, due, func(tx *sql.Tx) error {
			_, err := tx.ExecContext(ctx, "INSERT INTO invoices VALUES ('ada')")
			return err
		})
		fmt.Println(ran, err)
	}
	// Prints:
	// true <nil>
	// false <nil>
}
