package main

import (
	"database/sql"
	"os"
	"time"

	"github.com/raftlock/raftlock/arbiter"
	"github.com/raftlock/raftlock/embed"
	"github.com/raftlock/raftlock/fence"
)

func init() {
	configure = func(cfg *embed.Config, db *sql.DB) (err error) {
		cfg.Arbiter = arbiter.SQL(db, fence.PostgreSQL, os.Getenv("ARBITER"))
		cfg.ArbiterGrace, err = time.ParseDuration(os.Getenv("GRACE"))
		return err
	}
}
