package stores_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"log"
	"time"

	"github.com/raftlock/raftlock/fence"
)

// These are the examples of package fence, whose module has no SQL driver to run them.

// A holder that has lost its lock cannot write after the next holder.
func Example_tx() {
	ctx := context.Background()
	db, err := sql.Open("sqlite", ":memory:") // add the import _ "modernc.org/sqlite"
	if err != nil {
		log.Fatal(err)
	}
	defer db.Close()
	db.SetMaxOpenConns(1) // each connection would have its own database
	if _, err := db.Exec("CREATE TABLE invoices (customer TEXT)"); err != nil {
		log.Fatal(err)
	}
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
	// Output:
	// 42 committed
	// 41 is stale
}

// A job that is repeated after a crash commits its result only once.
func Example_once() {
	ctx := context.Background()
	db, err := sql.Open("sqlite", ":memory:") // add the import _ "modernc.org/sqlite"
	if err != nil {
		log.Fatal(err)
	}
	defer db.Close()
	db.SetMaxOpenConns(1) // each connection would have its own database
	if _, err := db.Exec("CREATE TABLE invoices (customer TEXT)"); err != nil {
		log.Fatal(err)
	}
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
	// Output:
	// true <nil>
	// false <nil>
}
