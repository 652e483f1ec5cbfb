// Package arbitertest checks that an [arbiter.Store] keeps its contract, and has a store in memory.
//
//	func TestStore(t *testing.T) {
//		arbitertest.Run(t, func(t *testing.T) arbitertest.Record {
//			key := rand.Text()
//			return arbitertest.Record{
//				Open:   func() arbiter.Store { return mystore.New(conn, key) },
//				Delete: func() error { return conn.Delete(key) },
//			}
//		})
//	}
//
// The checks cannot show that a write survives a crash or a failover of the store's server.
package arbitertest
