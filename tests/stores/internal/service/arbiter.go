package main

import (
	"database/sql"
	"os"

	"github.com/raftlock/raftlock/arbiter"
	"github.com/raftlock/raftlock/embed"
	"github.com/raftlock/raftlock/fence"
)

func init() {
	useSharedPool = func(cfg *embed.Config, db *sql.DB) error {
		cfg.Arbiter = arbiter.SQL(db, fence.PostgreSQL, os.Getenv("ARBITER"))
		return parseDuration("RAFTLOCK_ARBITER_GRACE", &cfg.ArbiterGrace)
	}
}
