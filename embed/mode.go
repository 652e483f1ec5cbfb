package embed

import (
	"errors"

	"github.com/raftlock/raftlock/internal/adapter/walstore"
	"github.com/raftlock/raftlock/internal/base/settings"
)

// standaloneName is the default Name with Standalone.
const standaloneName = "standalone"

func (c *Config) hasMode() bool {
	return c.Arbiter != nil || len(c.Join) > 0 || len(c.InitialCluster) > 0 || c.Standalone
}

// warnOfStandalone tells those who copy a program with Standalone to several replicas that these share no locks.
// A Name in the program shows that it means one instance. One from the environment may be a replica's.
func (c *Config) warnOfStandalone() {
	if c.Standalone && (c.Name == standaloneName || c.Name == c.env.name) {
		c.Logger.Warn("this instance is standalone: another replica would be a separate cluster, and grant the same locks. " +
			"To run replicas, replace Standalone with Arbiter or Join: see docs/guides/other-setups.md")
	}
}

// requireMode comes before all other checks, which would ask for the settings of fixed members.
// A member that restarts from its data directory needs no mode.
func (c *Config) requireMode() error {
	if c.hasMode() || c.DataDir != "" && walstore.HasCluster(c.DataDir) {
		return nil
	}
	return errors.New("config: " + settings.NoModeInGo())
}

// nameStandalone also covers a restart without Standalone, which only the first start needs.
func (c *Config) nameStandalone() {
	if c.Name != "" || len(c.InitialCluster) > 0 {
		return
	}
	restarts := !c.hasMode() && c.DataDir != "" && walstore.Owner(c.DataDir) == standaloneName
	if c.Standalone || restarts {
		c.Name = standaloneName
	}
}
