// Package ordersdb is the output of "sqlc generate", for the test of the sqlc recipe.
package ordersdb
