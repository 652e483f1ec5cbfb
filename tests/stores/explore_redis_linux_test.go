package stores_test

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/testcluster"
)

// redisSocket is a minimal client for commands that return a number. Like any driver, it sends
// nothing after the end of its context.
type redisSocket string

func (socket redisSocket) do(ctx context.Context, args ...any) (int, error) {
	if err := cmp.Or(testcluster.Step(ctx), ctx.Err()); err != nil {
		return 0, err
	}
	conn, err := net.Dial("unix", string(socket))
	if err != nil {
		return 0, err
	}
	defer conn.Close()
	request := fmt.Appendf(nil, "*%d\r\n", len(args))
	for _, arg := range args {
		request = fmt.Appendf(request, "$%d\r\n%v\r\n", len(fmt.Sprint(arg)), arg)
	}
	if _, err := conn.Write(request); err != nil {
		return 0, err
	}
	lines := bufio.NewScanner(conn)
	if lines.Scan() && strings.HasPrefix(lines.Text(), "$") {
		lines.Scan()
	}
	n, err := strconv.Atoi(strings.TrimPrefix(lines.Text(), ":"))
	return n, errors.Join(err, lines.Err())
}

func (socket redisSocket) deposit(ctx context.Context, read, write []any) error {
	balance, err := socket.do(ctx, read...)
	if err == nil {
		_, err = socket.do(ctx, append(write, balance+1)...)
	}
	return err
}

func (socket redisSocket) scenario(bug bool) scenarioFunc {
	return func(t *testing.T, s *testcluster.Scenario) {
		script := published(t, "Redis", 1)[0]
		_, err := socket.do(t.Context(), "HSET", "account", "data", 0, "token", 1)
		must(t, err)
		var deposits atomic.Int64
		work := func(ctx context.Context, token int64) error {
			read, write := []any{"HGET", "account", "data"}, []any{"HSET", "account", "data"}
			if !bug {
				read = []any{"EVAL", script, 1, "account", token}
				write = read
			}
			err := socket.deposit(ctx, read, write)
			if err == nil {
				deposits.Add(1)
			}
			return err
		}
		s.Run(3, func(ctx context.Context, p *testcluster.Process) error {
			return everyTwoSeconds(ctx, func() error { return client.Do(ctx, p.Client(), "account", work) })
		})
		balance, err := socket.do(t.Context(), "HGET", "account", "data")
		if must(t, err); int64(balance) != deposits.Load() {
			t.Errorf("the balance is %d after %d deposits", balance, deposits.Load())
		}
	}
}

func TestExploreRedis(t *testing.T) {
	socket := serverOfParent(t, func(tb testing.TB) string {
		dir, err := startRedis(tb)("CONFIG", "GET", "dir")
		must(tb, err)
		return filepath.Join(strings.TrimPrefix(dir, "dir\n"), "socket")
	})
	t.Run("no_token", func(t *testing.T) { mistake{told: lostDeposit}.check(t, socket, redisSocket(socket).scenario) })
}
