package stores_test

import (
	"context"
	"database/sql"
	"fmt"
	"log"

	_ "modernc.org/sqlite"

	"github.com/raftlock/raftlock/fence"
)

// Two holders find no invoice for a customer. Only the newer one can create it.
func Example() {
	ctx := context.Background()
	db, err := sql.Open("sqlite", ":memory:")
	if err != nil {
		log.Fatal(err)
	}
	defer db.Close()
	db.SetMaxOpenConns(1) // each connection would have its own database
	if _, err := db.ExecContext(ctx, "CREATE TABLE invoices (customer TEXT)"); err != nil {
		log.Fatal(err)
	}
	fenced := fence.NewDB(db, fence.SQLite)
	if err := fenced.CreateTable(ctx); err != nil {
		log.Fatal(err)
	}

	find := func(tx *sql.Tx) error {
		return tx.QueryRowContext(ctx, "SELECT 1 FROM invoices WHERE customer = 'c1'").Scan(new(int))
	}
	create := func(tx *sql.Tx) error {
		_, err := tx.ExecContext(ctx, "INSERT INTO invoices VALUES ('c1')")
		return err
	}
	fmt.Println(fenced.Tx(ctx, "c1", 41, find))
	fmt.Println(fenced.Tx(ctx, "c1", 42, find))
	fmt.Println(fenced.Tx(ctx, "c1", 41, create))
	fmt.Println(fenced.Tx(ctx, "c1", 42, create))
	// Output:
	// sql: no rows in result set
	// sql: no rows in result set
	// fence: stale token: resource "c1" has seen token 42, refused token 41
	// <nil>
}
