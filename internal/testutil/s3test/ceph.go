package s3test

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/raftlock/raftlock/internal/testutil/testlog"
	"github.com/raftlock/raftlock/internal/testutil/testport"
)

// cephConfig is a cluster of one monitor, one disk in memory and one gateway, all on the loopback interface.
const cephConfig = `[global]
fsid = %[1]s
mon host = v1:%[3]s
public addr = 127.0.0.1
cluster addr = 127.0.0.1
ms bind msgr2 = false
auth cluster required = none
auth service required = none
auth client required = none
run dir = %[2]s
crash dir = %[2]s
admin socket =
log file =
mon cluster log file = /dev/null
mon data = %[2]s/mon
mon data avail crit = 0
osd data = %[2]s/osd
osd objectstore = memstore
osd pool default size = 1
osd pool default pg num = 1
osd crush update on start = false
osd class update on start = false
osd crush chooseleaf type = 0
rgw data = %[2]s
rgw frontends = beast endpoint=%[4]s
`

// StartCeph is [StartMinIO] for Debian's packages radosgw, ceph-mon and ceph-osd.
func StartCeph(tb testing.TB) (url string) {
	const id = "0f6d4c52-7a31-4e0b-9d55-3c1e8a2b7f10"
	for _, program := range []string{"radosgw", "ceph-mon", "ceph-osd"} {
		skipWithout(tb, program)
	}
	dir, monitor, gateway := tb.TempDir(), testport.Reserve(tb), testport.Reserve(tb)
	config, monitorMap := filepath.Join(dir, "ceph.conf"), filepath.Join(dir, "monmap")
	if err := os.WriteFile(config, fmt.Appendf(nil, cephConfig, id, dir, monitor, gateway), 0o600); err != nil {
		tb.Fatal(err)
	}
	env := []string{"CEPH_CONF=" + config}
	var daemons []*testlog.Buffer
	run := func(program string, args ...string) {
		ctx, cancel := context.WithTimeout(tb.Context(), 2*time.Minute)
		defer cancel()
		cmd := exec.CommandContext(ctx, program, args...)
		cmd.Dir, cmd.Env = dir, append(env, "PATH="+os.Getenv("PATH"))
		if out, err := cmd.CombinedOutput(); err != nil {
			tb.Fatalf("%v: %v\n%s\n%v", cmd, err, out, daemons)
		}
	}
	run("mkdir", "mon", "osd")
	run("monmaptool", "--create", "--fsid", id, "--addv", "a", "[v1:"+monitor+"]", monitorMap)
	run("ceph-mon", "--id", "a", "--mkfs", "--monmap", monitorMap)
	daemons = append(daemons, launch(tb, env, "ceph-mon", "--id", "a", "-f", "--public-addr", "v1:"+monitor))
	run("ceph", "osd", "create")
	run("ceph", "osd", "crush", "add", "osd.0", "1", "root=default")
	run("ceph-osd", "--id", "0", "--mkfs")
	daemons = append(daemons, launch(tb, env, "ceph-osd", "--id", "0", "-f"))
	run("radosgw-admin", "user", "create", "--uid", "test", "--display-name", "test", "--access-key", AccessKey, "--secret-key", SecretKey)
	start(tb, "http://"+gateway, env, "radosgw", "-f")
	return "http://" + gateway
}
