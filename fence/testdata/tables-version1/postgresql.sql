CREATE TABLE IF NOT EXISTS "raftlock_fences" (name TEXT COLLATE "C" PRIMARY KEY, token BIGINT NOT NULL);
CREATE TABLE IF NOT EXISTS "raftlock_fences_runs" (name TEXT COLLATE "C", due BIGINT, PRIMARY KEY (name, due));
