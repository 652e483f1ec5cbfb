package main

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/raftlock/raftlock/embed"
	"github.com/raftlock/raftlock/internal/adapter/recovery"
)

// recovering are the flags that recover and restore share.
type recovering struct {
	dir     string
	pause   time.Duration
	options recovery.Options
}

func (r *recovering) register(cmd *cobra.Command, dir string) {
	f := cmd.Flags()
	f.StringVar(&r.dir, "data-dir", "", dir)
	f.DurationVar(&r.pause, "pause", 0, "how long the new cluster grants nothing: give the longest TTL of your programs; default: 31 days")
	f.Int64Var(&r.options.TokenAbove, "token-above", 0, "the greatest `token` that your databases have seen; needed only if a clock is wrong")
	f.BoolVar(&r.options.DryRun, "dry-run", false, "only say what is known and what would happen")
	fromEnvironment(cmd, "data-dir")
}

// complete checks the flags, and completes the options.
func (r *recovering) complete(cmd *cobra.Command) error {
	r.options.Now = time.Now()
	if cmd.Flags().Changed("pause") {
		r.options.Pause = &r.pause
	}
	if r.dir == "" {
		return misuse("--data-dir is required")
	}
	return nil
}

func recoverCommand() *cobra.Command {
	r := &recovering{}
	cmd := &cobra.Command{
		Use:   "recover --data-dir DIR",
		Short: "Make a new cluster from one member, after most disks are lost",
		Long: `Makes a new cluster from the data directory of one member. Stop ALL members first,
and run it on ONE of them. Then start all as usual, the others with empty directories.

Holders that this member knows keep their locks. It may not know all of them. So the
new cluster grants nothing for --pause. docs/disasters.md has the steps.

If the command is interrupted, run it again.`,
		Example: "  raftlock recover --data-dir /var/lib/raftlock --dry-run\n  raftlock recover --data-dir /var/lib/raftlock --pause 30s",
		Args:    exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := r.complete(cmd); err != nil {
				return err
			}
			report, err := recovery.Recover(cmd.Context(), r.dir, r.options)
			if err != nil {
				return err
			}
			return r.print(cmd.OutOrStdout(), &report)
		},
	}
	r.register(cmd, "data `directory` of the member that is left")
	return cmd
}

func restoreCommand() *cobra.Command {
	r, to := &recovering{}, recovery.Target{}
	var file, members string
	var empty bool
	cmd := &cobra.Command{
		Use:   "restore (--from FILE | --empty) --name NAME --data-dir DIR",
		Short: "Make a new cluster from a backup, after all disks are lost",
		Long: `Makes the data directory of the first member of a new cluster. Stop ALL members first,
and run it on ONE of them. Then start all as usual, the others with empty directories.

The new cluster grants nothing for --pause, and its tokens are greater than all
before. docs/disasters.md has the steps.

If the command is interrupted, run it again before you start any member.`,
		Example: "  raftlock restore --from locks.backup --name n1 --data-dir /var/lib/raftlock --pause 30s",
		Args:    exactly(),
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			if err := r.complete(cmd); err != nil {
				return err
			}
			if to.Members, err = restoredMembers(members, to.Name, file, empty); err != nil {
				return err
			}
			to.Dir = r.dir
			report, err := recovery.Restore(cmd.Context(), file, to, r.options)
			if err != nil {
				return err
			}
			return r.print(cmd.OutOrStdout(), &report)
		},
	}
	r.register(cmd, "data `directory` to make; it must be empty or missing")
	f := cmd.Flags()
	f.StringVar(&file, "from", "", "`file` that raftlock backup has written")
	f.BoolVar(&empty, "empty", false, "there is no backup: begin without locks")
	f.StringVar(&to.Name, "name", "", "`name` of the member that gets the directory")
	f.StringVar(&to.ClusterName, "cluster-name", "", "`name` of the cluster, as for serve; default: raftlock")
	f.StringVar(&members, "initial-cluster", "", "all members, as for serve: `name=host:port,...`; default: those in the backup")
	fromEnvironment(cmd, "name", "cluster-name", "initial-cluster")
	return cmd
}

// restoredMembers checks the flags of restore, and returns the names in --initial-cluster.
func restoredMembers(members, name, file string, empty bool) ([]string, error) {
	switch {
	case name == "":
		return nil, misuse("--name is required")
	case empty == (file != ""):
		return nil, misuse("give either --from or --empty")
	case members == "" && empty:
		return nil, misuse("--empty needs --initial-cluster")
	case members == "":
		return nil, nil
	}
	cluster, err := embed.ParseCluster(members)
	if err != nil {
		return nil, misuse("--initial-cluster: %w", err)
	}
	return slices.Collect(maps.Keys(cluster)), nil
}

func (r *recovering) print(out io.Writer, report *recovery.Report) error {
	var text strings.Builder
	line := func(format string, args ...any) { fmt.Fprintf(&text, format+"\n", args...) }
	line("%s knows the log up to term %d, index %d. Locks that are held: %d.", report.Name, report.Term, report.Index, report.Held)
	if !report.LastWrite.IsZero() {
		line("Its last entry is of %s. The longest TTL in its recent entries is %v.", report.LastWrite.UTC().Format(time.RFC3339), report.LongestTTL)
	}
	line("New tokens are greater than %d.", report.TokenFloor)
	if report.ClockIsBehind {
		line("WARNING: this machine's clock is behind the old cluster. Set it right and repeat this, or give --token-above.")
	}
	line("The new cluster grants nothing for %v, counted while it runs.", report.Pause)
	if r.options.Pause == nil {
		line("That is the longest TTL that a cluster allows. Do your programs use shorter ones? Then give --pause.")
	} else if report.Pause < report.LongestTTL {
		line("WARNING: --pause is shorter than a TTL that was in use. Such a lock may get a second holder.")
	}
	switch {
	case r.options.DryRun:
		line("This was a dry run: no new cluster was made.")
	case len(report.Others) == 0:
		line("Start %s as usual.", report.Name)
	default:
		line("Start %s as usual. Then start %s with empty data directories.", report.Name, strings.Join(report.Others, ", "))
	}
	_, err := io.WriteString(out, text.String())
	return err
}

func backupCommand() *cobra.Command {
	var dir string
	cmd := &cobra.Command{
		Use:   "backup --data-dir DIR FILE",
		Short: "Write the locks of a member to a file",
		Long: `Writes the locks that a member knows to FILE, for raftlock restore. The member may
run meanwhile. The command needs room for a copy of the data directory beside FILE.
If it is killed, the copy stays. A backup to that directory removes it after 12 hours.
An existing FILE is replaced. It must be a regular file.`,
		Example: "  raftlock backup --data-dir /var/lib/raftlock locks.backup",
		Args:    exactly("FILE"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if dir == "" {
				return misuse("--data-dir is required")
			}
			held, err := recovery.Backup(cmd.Context(), dir, args[0])
			if err != nil {
				return err
			}
			_, err = fmt.Fprintf(cmd.OutOrStdout(), "Wrote %s. Locks that are held: %d.\n", args[0], held)
			return err
		},
	}
	cmd.Flags().StringVar(&dir, "data-dir", "", "data `directory` of a member")
	fromEnvironment(cmd, "data-dir")
	return cmd
}
