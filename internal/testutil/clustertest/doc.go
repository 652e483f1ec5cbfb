// Package clustertest is the harness that the tests of testcluster and tests/integration
// share. It runs a cluster in virtual time, and makes calls that must succeed:
//
//	clustertest.Bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
//		clustertest.Hold(t, c.Client(), "invoices", "web-1")
//	})
package clustertest
