// Command burst measures what clients get that first connect during an overload. It needs Linux, taskset and two cores.
//
//	go run ./burst -against 30c7e726
//
// Three fixed members share one core, and the clients the other. Requests arrive at a fixed rate,
// whatever the answers are. Each picks a client at random, and takes a new lock with client.Do and a
// deadline of 500 ms. The figure is how many of them a second finish in time, in the second half of the burst.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"net"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/raftlock/raftlock/bench/internal/twin"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "burst:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context) (err error) {
	if encoded := os.Getenv(jobVariable); encoded != "" {
		return runJob(ctx, encoded)
	}
	var j job
	flag.IntVar(&j.Clients, "clients", 256, "how many remote clients there are")
	flag.IntVar(&j.Rate, "rate", 8000, "requests a second, of all clients")
	flag.DurationVar(&j.Length, "for", 6*time.Second, "how long a burst lasts")
	flag.BoolVar(&j.Connected, "connected", false, "let each client take a lock before the burst")
	rounds := flag.Int("rounds", 10, "how many bursts are measured")
	against := flag.String("against", "", "take turns with this `commit`")
	flag.Parse()
	if min(j.Clients, j.Rate, *rounds) < 1 || j.Length <= 0 || flag.NArg() > 0 {
		return errors.New("all numbers must be positive, and all arguments flags")
	}
	dir, err := os.MkdirTemp("", "burst")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	names, programs := []string{"today"}, []string{os.Args[0]}
	if *against != "" {
		names, programs = append(names, *against), append(programs, filepath.Join(dir, "twin"))
		if err := twin.Build(ctx, *against, "./burst", "", programs[1]); err != nil {
			return err
		}
	}
	served := make([][]float64, len(programs))
	for turn := range *rounds * len(programs) {
		i := turn % len(programs)
		j.Dir = filepath.Join(dir, strconv.Itoa(turn))
		rate, err := measure(ctx, programs[i], j)
		if err != nil {
			return fmt.Errorf("%s: %w", names[i], err)
		}
		served[i] = append(served[i], rate)
		fmt.Fprintf(os.Stderr, "%s: %.0f\n", names[i], rate)
	}
	fmt.Println("| locks a second | worst | median | best |\n|---|--:|--:|--:|")
	for i, rates := range served {
		slices.Sort(rates)
		n := len(rates)
		fmt.Printf("| %s | %.0f | %.0f | %.0f |\n", names[i], rates[0], (rates[(n-1)/2]+rates[n/2])/2, rates[n-1])
	}
	return nil
}

// measure runs one burst against new members.
func measure(ctx context.Context, program string, j job) (served float64, err error) {
	defer os.RemoveAll(j.Dir)
	if j.Addrs, err = freeAddrs(2 * members); err != nil {
		return 0, err
	}
	ctx, cancel := context.WithTimeout(ctx, j.Length+2*time.Minute)
	defer cancel()
	for j.Member = range members {
		member := command(ctx, program, "0", j)
		if err := member.Start(); err != nil {
			return 0, err
		}
		defer func() { cancel(); _ = member.Wait() }() // it reports the kill
	}
	j.Member = -1
	out, err := command(ctx, program, "1", j).Output()
	if err != nil {
		return 0, err
	}
	return strconv.ParseFloat(strings.TrimSpace(string(out)), 64)
}

func command(ctx context.Context, program, core string, j job) *exec.Cmd {
	encoded, _ := json.Marshal(j) // it has only numbers and strings
	cmd := exec.CommandContext(ctx, "taskset", "-c", core, program)
	cmd.Env, cmd.Stderr = append(os.Environ(), jobVariable+"="+string(encoded)), os.Stderr
	return cmd
}

func freeAddrs(n int) (addrs []string, err error) {
	for range n {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			return nil, err
		}
		defer l.Close()
		addrs = append(addrs, l.Addr().String())
	}
	return addrs, nil
}
