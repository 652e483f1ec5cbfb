INSERT INTO raftlock_fences (name, token) VALUES ('raftlock:service:845e91831319e89c4d656bdb80c278ac', -2550163790622268432);
