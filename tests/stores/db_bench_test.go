package stores_test

import (
	"database/sql"
	"fmt"
	"runtime"
	"testing"
	"time"

	"github.com/raftlock/raftlock/fence"
)

func BenchmarkDB(b *testing.B) {
	s := database{dialect: fence.PostgreSQL, driver: "pgx", source: startPostgreSQL(b)}.open(b)
	ctx, token := b.Context(), realToken
	compare := func(name string, round func(inTx txFunc)) {
		b.Run(name, func(b *testing.B) {
			round(s.Tx) // opens the connections that both sides use
			var took [2]time.Duration
			for b.Loop() {
				for i, inTx := range []txFunc{s.Tx, unfenced(s.pool)} {
					begun := time.Now()
					round(inTx)
					took[i] += time.Since(begun)
				}
			}
			b.ReportMetric(float64(took[0])/float64(b.N), "ns/op")
			b.ReportMetric(float64(took[1])/float64(took[0]), "of-unfenced-rate")
		})
	}
	compare("eight workers", func(inTx txFunc) {
		inParallel(func(int) {
			for range 20 {
				wantErr(b, inTx(ctx, "a", token, func(tx *sql.Tx) error { time.Sleep(10 * time.Millisecond); return order(1)(tx) }), nil)
			}
		})
	})
	compare("same token", func(inTx txFunc) { wantErr(b, inTx(ctx, "a", token, order(1)), nil) })
	compare("new token", func(inTx txFunc) { token++; wantErr(b, inTx(ctx, "a", token, order(1)), nil) })
	b.Run("new name", func(b *testing.B) {
		before := liveHeap()
		for b.Loop() {
			token++
			must(b, s.Tx(ctx, fmt.Sprint(token), token, nothing))
		}
		b.ReportMetric(liveHeap()/before, "of-heap-before")
	})
}

func liveHeap() float64 {
	var stats runtime.MemStats
	runtime.GC()
	runtime.GC() // empties the sync.Pools
	runtime.ReadMemStats(&stats)
	return float64(stats.HeapAlloc)
}
