INSERT INTO raftlock_fences (name, token) VALUES ('report', 1798755018768445);
INSERT INTO raftlock_fences_runs (name, due) VALUES ('report', 1799028000000000000);
