//go:build linux

package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

// way is an interface to a system.
type way struct {
	name, system string
	needs        []string // programs in PATH
	connect      func(*site, *servers) (driver, error)
}

var ways = []way{
	{"Embedded", "raftlock", nil, func(_ *site, v *servers) (driver, error) { return v.embedded, nil }},
	{"Remote", "raftlock", nil, (*site).remote},
	{"HTTP from Go", "raftlock", nil, (*site).http},
	{"Python", "raftlock", []string{"python3"}, script("python3", "-B", "interfaces/caller.py")},
	{"Node.js", "raftlock", []string{"node"}, script("node", "interfaces/caller.mjs")},
	{"Redis from Go", "redis", []string{"redis-server"}, (*site).redislock},
	{"`raftlock lock`", "raftlock", nil, (*site).command},
	{"`etcdctl lock`", "etcd", []string{"etcd", "etcdctl"}, (*site).etcdctl},
}

var systems = map[string]func(s *site, secure bool) (*servers, error){
	"raftlock": (*site).startRaftlock, "redis": (*site).startRedis, "etcd": (*site).startEtcd,
}

// startRows starts the servers and callers of all rows. Ways to the same system share its servers.
func (s *site) startRows() (rows []*row, err error) {
	started := map[string]*servers{}
	for _, w := range ways {
		if !s.only.MatchString(w.name) {
			continue
		}
		if i := slices.IndexFunc(w.needs, isMissing); i >= 0 {
			log.Printf("leaving out %s, because %s is not in PATH", w.name, w.needs[i])
			continue
		}
		for _, secure := range []bool{false, true} {
			key := fmt.Sprintf("%s, TLS %t", w.system, secure)
			if started[key] == nil {
				if started[key], err = systems[w.system](s, secure); err != nil {
					return nil, fmt.Errorf("start %s: %w", key, err)
				}
			}
			drive, err := w.connect(s, started[key])
			if err != nil {
				return nil, fmt.Errorf("%s: %w", w.name, err)
			}
			rows = append(rows, &row{name: w.name, secure: secure, drive: drive, servers: started[key]})
		}
	}
	return rows, nil
}

func isMissing(program string) bool {
	_, err := exec.LookPath(program)
	return err != nil
}

func (s *site) remote(v *servers) (driver, error) {
	c, err := s.dial(v)
	return s.inProcess(do(c)), err
}

// http makes the two bare requests, as a program without one of our clients would.
func (s *site) http(v *servers) (driver, error) {
	web := &http.Client{Transport: &http.Transport{TLSClientConfig: s.appTLS.Clone(), MaxIdleConnsPerHost: s.callers}}
	post := func(ctx context.Context, verb string, fields map[string]string) (lease string, err error) {
		body, _ := json.Marshal(fields) // it has only strings
		request, err := http.NewRequestWithContext(ctx, http.MethodPost, v.urls[0]+"/v1/"+verb, bytes.NewReader(body))
		if err != nil {
			return "", err
		}
		request.Header.Set("Content-Type", "application/json")
		response, err := web.Do(request)
		if err != nil {
			return "", err
		}
		defer response.Body.Close()
		if body, err = io.ReadAll(response.Body); err != nil {
			return "", err
		} else if response.StatusCode != http.StatusOK {
			return "", fmt.Errorf("%s: %s", verb, body)
		}
		var grant struct{ Lease string }
		err = json.Unmarshal(body, &grant)
		return grant.Lease, err
	}
	return s.inProcess(func(ctx context.Context, lock string) error {
		lease, err := post(ctx, "acquire", map[string]string{"lock": lock, "ttl": "30s", "wait": "60s"})
		if err == nil {
			_, err = post(ctx, "release", map[string]string{"lease": lease})
		}
		return err
	}), nil
}

// script passes the clients' directory, the URLs, and with TLS the files of the CA, the certificate and its key.
func script(program string, args ...string) func(*site, *servers) (driver, error) {
	return func(s *site, v *servers) (driver, error) {
		cmd := exec.CommandContext(s.ctx, program, args...)
		cmd.Args = append(cmd.Args, filepath.Join(s.root, "examples", "http"), strings.Join(v.urls, ","))
		if v.secure {
			cmd.Args = append(cmd.Args, s.app.CA, s.app.Cert, s.app.Key)
		}
		return s.startDriver(cmd)
	}
}

func (s *site) command(v *servers) (driver, error) {
	program := filepath.Join(s.temp, "raftlock")
	if _, err := os.Stat(program); err != nil {
		if err := execute(s.ctx, "go", "-C", s.root, "build", "-o", program, "./cmd/raftlock"); err != nil {
			return nil, err
		}
	}
	flags := []string{"--endpoints", strings.Join(v.endpoints, ","), "--wait", "60s"}
	if v.secure {
		flags = append(flags, "--ca", s.app.CA, "--cert", s.app.Cert, "--key", s.app.Key)
	}
	return s.inProcess(lockCommand(program, flags)), nil
}

// lockCommand runs true under a lock. raftlock and etcdctl have the same syntax for that.
func lockCommand(program string, flags []string) pairFunc {
	return func(ctx context.Context, lock string) error {
		return execute(ctx, program, slices.Concat([]string{"lock", lock}, flags, []string{"--", "true"})...)
	}
}

func execute(ctx context.Context, program string, args ...string) error {
	if out, err := exec.CommandContext(ctx, program, args...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", program, err, out)
	}
	return nil
}
