// Command sweeper is one instance of a service with a job for each row, for TestLongRowsInProcesses.
// It links only what such a service needs, because that test measures its memory.
//
//	sweeper SOURCE PEER-ADDRESS DATA-DIR
package main

import (
	"context"
	"database/sql"
	"fmt"
	"log"
	"os"
	"os/signal"
	"syscall"
	"time"

	_ "github.com/jackc/pgx/v5/stdlib"

	"github.com/raftlock/raftlock/arbiter"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/embed"
	"github.com/raftlock/raftlock/examples/recipes"
	"github.com/raftlock/raftlock/fence"
	"github.com/raftlock/raftlock/schedule"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	if err := run(ctx, os.Args[1], os.Args[2], os.Args[3]); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context, source, peer, dir string) error {
	db, err := sql.Open("pgx", fmt.Sprint(source, " application_name=", os.Getpid()))
	if err != nil {
		return err
	}
	defer db.Close()
	db.SetMaxOpenConns(8)
	db.SetMaxIdleConns(8)
	rows := recipes.Rows{Name: "shop/digests", DB: db, Fenced: fence.NewDB(db, fence.PostgreSQL), Spread: 20 * time.Second, Work: storeDigest}
	cfg := embed.Config{Arbiter: arbiter.OpenSQL("pgx", source, "shop"), ListenPeer: peer, AdvertisePeer: peer, DataDir: dir, Ephemeral: true}
	return embed.Run(ctx, cfg, func(ctx context.Context, member *embed.Member) error {
		select {
		case <-member.Ready():
			fmt.Println("ready")
		case <-ctx.Done():
		}
		return schedule.Run(ctx, member.Client(), rows.Name, "@every 2s", rows.Sweep, schedule.WithLock(client.WithTTL(10*time.Second)))
	})
}

func storeDigest(ctx context.Context, tx *sql.Tx, id string, due time.Time) error {
	_, err := tx.ExecContext(ctx, "INSERT INTO digests VALUES ($1, $2, $3)", id, due.Unix(), os.Getpid())
	return err
}
