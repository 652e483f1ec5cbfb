package join

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"
)

// BenchmarkIdleTraffic reports what three voters send, and what each further instance adds.
// Every instance has taken a lock, so its tunnel is open.
func BenchmarkIdleTraffic(b *testing.B) {
	if os.Getenv("RAFTLOCK_OWN_NETWORK") == "" {
		b.Skip("it counts all packets of the loopback interface: run make idle")
	}
	const further = 7
	b.Setenv("JOIN_IDLE", "1")
	f := newFleet(b, 3)
	voters := idleRate(b)
	f.start(further)
	f.settle()
	all := idleRate(b)
	b.ReportMetric(voters, "B/s-three-voters")
	b.ReportMetric((all-voters)/further, "B/s-further-instance")
}

// idleRate is in bytes a second. It first waits until the connections of the start are closed.
func idleRate(tb testing.TB) float64 {
	time.Sleep(10 * time.Second)
	before, begun := loopbackBytes(tb), time.Now()
	time.Sleep(20 * time.Second)
	return float64(loopbackBytes(tb)-before) / time.Since(begun).Seconds()
}

// loopbackBytes counts each packet once, with its headers of Ethernet, IP and TCP.
func loopbackBytes(tb testing.TB) int64 {
	const ethernetHeader = 14 // Linux leaves it out
	table, err := os.ReadFile("/proc/net/dev")
	check(tb, err)
	_, row, _ := strings.Cut(string(table), " lo:")
	var bytes, packets int64
	_, err = fmt.Sscan(row, &bytes, &packets)
	check(tb, err)
	return bytes + ethernetHeader*packets
}
