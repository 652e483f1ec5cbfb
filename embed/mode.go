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
