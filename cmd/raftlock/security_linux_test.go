package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/raftlock/raftlock/internal/testutil/testport"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
)

// securityScript is all commands of docs/security.md, for three members on this machine.
func securityScript(t *testing.T) string {
	t.Helper()
	page, err := os.ReadFile("../../docs/security.md")
	if err != nil {
		t.Fatal(err)
	}
	var script strings.Builder
	for _, block := range regexp.MustCompile("(?s)```sh\n(.*?)```").FindAllStringSubmatch(string(page), -1) {
		if !strings.HasPrefix(block[1], "raftlock serve") {
			script.WriteString(block[1])
			continue
		}
		for i := 1; i <= 3; i++ {
			likewise := strings.NewReplacer("n1=", "n1=", "n1", fmt.Sprint("n", i), "10.0.0.1:7001", fmt.Sprintf("10.0.0.%d:7001", i))
			fmt.Fprintf(&script, "%s > ready%d &\nmembers+=($!)\n", likewise.Replace(strings.TrimSpace(block[1])), i)
		}
		script.WriteString("until [ -s ready1 -a -s ready2 -a -s ready3 ]; do kill -0 ${members[@]}; sleep 0.05; done\n")
	}
	script.WriteString("for pid in ${members[@]}; do kill $pid; wait $pid; done\n")
	var local []string
	for i := 1; i <= 3; i++ {
		host := fmt.Sprint("10.0.0.", i)
		local = append(local, host+":7001", testport.Reserve(t), host+":7101", testport.Reserve(t), host, "127.0.0.1")
	}
	return strings.NewReplacer(local...).Replace(script.String())
}

func TestLongSecurityPage(t *testing.T) {
	testsize.LongOnly(t)
	t.Parallel()
	if version, _ := exec.Command("openssl", "version").Output(); !strings.HasPrefix(string(version), "OpenSSL 3") {
		t.Skip("needs OpenSSL 3")
	}
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	if err := os.Symlink(self, filepath.Join(dir, "raftlock")); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 3*patience)
	defer cancel()
	out, log := &lines{}, &lines{}
	shell := exec.CommandContext(ctx, "bash", "-euc", securityScript(t))
	shell.Dir, shell.Stdout, shell.Stderr, shell.WaitDelay = dir, out, log, patience/10
	shell.Env = append(os.Environ(), asEnv+"=raftlock", "PATH="+dir+":"+os.Getenv("PATH"), "RAFTLOCK_TIMEOUT="+patience.String())
	shell.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	if err := shell.Run(); err != nil {
		if shell.Process != nil {
			_ = syscall.Kill(-shell.Process.Pid, syscall.SIGKILL) // the members may still run
		}
		t.Fatalf("%v\n%s\n%s", err, out, log)
	}
	for text, wants := range map[*lines][]string{
		out: {
			`^allowed\nrefused\nreleased invoices/8, which billing::`,
			`"msg":"force",.*"identity":"oncall","from":"127.0.0.1:\d+",.*"lock":"invoices/8","holder":"billing::.*"reason":"it hangs","result":"done"`,
			`\nrefused\nMEMBER `,
		},
		log: {`"billing" lacks the permission "lock" for the lock "payroll"`, `does not accept the caller "billing"`},
	} {
		for _, want := range wants {
			if !regexp.MustCompile(want).MatchString(text.String()) {
				t.Errorf("no %s in\n%s", want, text)
			}
		}
	}
}
