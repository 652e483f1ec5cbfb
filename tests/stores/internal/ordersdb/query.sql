-- name: AddOrder :exec
INSERT INTO orders (n) VALUES ($1);
