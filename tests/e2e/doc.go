// Package e2e has only tests. They run members in processes of their own, kill them, and
// break their disks. Then they check what the members have acknowledged.
//
// The test binary runs itself again as a member or as a client (child_test.go). The test
// starts and kills these processes (fleet_test.go).
//
//   - TestKillAll kills all members again and again, under load.
//   - TestTorture gives every fault there is (faults_linux_test.go) to members that
//     `raftlock serve` runs. Their connections go through relays (relay_test.go). Clients
//     (customer_test.go) write down what they see (journal_test.go). make torture runs both
//     tests for as long as you like.
//   - TestSoak has three members work at full rate, and looks for what grows. make soak runs
//     it for 20 minutes, and draws the curves.
//
// TestTorture and TestSoak use Join with a secret. With -e2e.fixed, or FIXED=yes for make, they
// run fixed members without TLS, as the other tests do. With -e2e.arbiter, which make torture
// sets, the instances of TestTorture have an arbiter, mostly without Join. They also suffer what
// only an arbiter can heal (torture_arbiter_linux_test.go).
//
// Failing disks need strace, and TestSoak needs /proc. Without them those tests are skipped.
package e2e
