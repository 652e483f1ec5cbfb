package main

import (
	"context"
	"database/sql"
	"path/filepath"
	"testing"
	"time"

	"github.com/raftlock/raftlock/embed"
)

// useStandaloneMember spares a test the arbiter's waits. The member shares its locks with no other.
func useStandaloneMember(t *testing.T) {
	production := lockConfig
	t.Cleanup(func() { lockConfig = production })
	lockConfig = func(string, string) embed.Config {
		return embed.Config{Standalone: true, Name: "test", DataDir: t.TempDir()}
	}
}

func TestRunMigratesUnderALock(t *testing.T) {
	useStandaloneMember(t)
	file := filepath.Join(t.TempDir(), "billing.db")
	t.Setenv("DATABASE_URL", "sqlite:"+file)
	t.Setenv("KUBERNETES_SERVICE_HOST", "") // CI may run in a pod
	t.Setenv("API_ADDR", "127.0.0.1:0")
	t.Setenv("ADMIN_ADDR", "127.0.0.1:0")
	db, err := sql.Open("sqlite", "file:"+file+sqliteOptions)
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	if err := db.Ping(); err != nil { // two connections that create the file at once could fail
		t.Fatal(err)
	}

	ctx, stop := context.WithTimeout(t.Context(), time.Minute)
	defer stop()
	ended, begun := make(chan error), time.Now()
	go func() { ended <- run(ctx) }()
	for bills := 0; db.QueryRow("SELECT count(*) FROM bills").Scan(&bills) != nil; {
		select {
		case err := <-ended:
			t.Fatalf("the service has ended without its tables: %v", err)
		case <-time.After(10 * time.Millisecond):
		}
	}
	t.Log("the first lock took", time.Since(begun))
	stop()
	if err := <-ended; err != nil {
		t.Error(err)
	}
}
