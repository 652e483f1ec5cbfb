package main

import (
	"crypto/rand"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/raftlock/raftlock/cmd/raftlock/internal/exit"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/flags"
	"github.com/raftlock/raftlock/embed"
	"github.com/raftlock/raftlock/internal/adapter/recovery"
)

// restoredPrefix begins the name that restore makes up.
const restoredPrefix = "restored-"

// emptyIsAnother is for automatic membership. Without a backup, restore cannot know the cluster's id.
const emptyIsAnother = "WARNING: instances of the old cluster never join this one. If any still runs, delete this directory, and use raftlock recover --live --empty.\n"

func restoreCommand() *cobra.Command {
	r, to := &recovering{}, recovery.Target{}
	var file, members string
	var empty, alone bool
	cmd := &cobra.Command{
		Use:   "restore (--from FILE | --empty) [--name NAME] --data-dir DIR",
		Short: "Restore a cluster from a backup after all disks are lost",
		Long: `Creates the data directory of the first member of a new cluster. Stop ALL members first,
and run it on ONE of them. Then start that member as usual, and the others with empty data
directories. docs/guides/disasters.md has the full procedure.

With automatic membership (an arbiter or --join), omit --name: the instance reads its name
from the directory. If you start the instance with a name, pass that as --name and add --alone.
With --from, instances that have no log can keep running. They never join a cluster created
with --empty, so if any instance is still running, use raftlock recover --live --empty.

The new cluster grants no locks during the recovery pause, which you set with --pause.
Its fencing tokens are higher than all earlier ones, provided that the clock is correct.

If the command is interrupted, run it again before you start any member.`,
		Example: `  raftlock restore --from locks.backup --data-dir /var/lib/raftlock --pause 30s
  raftlock restore --from locks.backup --name n1 --data-dir /var/lib/raftlock --pause 30s   # a fixed member`,
		Args: flags.Exactly(),
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			if err := r.complete(cmd); err != nil {
				return err
			}
			defer r.keepOwner(cmd)()
			if to.Name == "" && members == "" {
				to.Name, alone = restoredPrefix+strings.ToLower(rand.Text()[:6]), true
			}
			if to.Members, err = restoredMembers(members, to.Name, file, empty, alone); err != nil {
				return err
			}
			to.Dir = r.dir
			report, err := recovery.Restore(cmd.Context(), file, to, r.options)
			if err != nil {
				return err
			}
			warnings := assumptions(&to, &report) + dueJobs(&report)
			if empty && alone {
				warnings += emptyIsAnother
			}
			if _, err := io.WriteString(cmd.OutOrStdout(), warnings); err != nil {
				return err
			}
			return r.print(cmd.OutOrStdout(), &report)
		},
	}
	r.register(cmd, "data `directory` to create; it must be empty or missing")
	f := cmd.Flags()
	f.StringVar(&file, "from", "", "`file` written by raftlock backup")
	f.BoolVar(&empty, "empty", false, "start with no locks, if there is no backup")
	f.StringVar(&to.Name, "name", "", "`name` of the member that gets the directory")
	f.BoolVar(&alone, "alone", false, "make this the only member, so --name need not be in the backup; for automatic membership")
	f.StringVar(&to.ClusterName, "cluster-name", "", "`name` of the cluster, as for serve; default: raftlock")
	f.StringVar(&members, "initial-cluster", "", "all members, as for serve: `name=host:port,...`; default: those in the backup")
	flags.FromEnvironment(cmd, "name", "cluster-name", "initial-cluster")
	return cmd
}

// assumptions warns of each default that restore has used. The member refuses to start
// if its configuration differs, and a backup cannot know that configuration.
func assumptions(to *recovery.Target, report *recovery.Report) (text string) {
	const remedy = "%s will not start: empty its directory, and restore again with %s.\n"
	if len(to.Members) == 0 {
		names := slices.Sorted(slices.Values(append([]string{to.Name}, report.Others...)))
		text += fmt.Sprintf("WARNING: the backup has the members %s. If your members have changed, "+remedy, strings.Join(names, ", "), to.Name, "--initial-cluster")
	}
	if strings.HasPrefix(to.Name, restoredPrefix) {
		text += "This directory is for an instance that runs with --join and without --name. If yours has a name, restore again with --name.\n"
	}
	if to.ClusterName == "" {
		text += fmt.Sprintf(`WARNING: the cluster gets the name "raftlock". If you use another, `+remedy, to.Name, "--cluster-name")
	}
	return text
}

// restoredMembers checks the flags of restore, and returns the names in --initial-cluster.
func restoredMembers(members, name, file string, empty, alone bool) ([]string, error) {
	switch {
	case name == "":
		return nil, exit.Misuse("--name is required")
	case empty == (file != ""):
		return nil, exit.Misuse("pass either --from or --empty")
	case alone && members != "":
		return nil, exit.Misuse("pass either --alone or --initial-cluster")
	case alone:
		return []string{name}, nil
	case members == "" && empty:
		return nil, exit.Misuse("--empty needs --initial-cluster")
	case members == "":
		return nil, nil
	}
	cluster, err := embed.ParseCluster(members)
	if err != nil {
		return nil, exit.Misuse("--initial-cluster: %w", err)
	}
	return slices.Collect(maps.Keys(cluster)), nil
}
