package arbitration

import (
	"github.com/raftlock/raftlock/internal/base/presence"
	"github.com/raftlock/raftlock/internal/base/proof"
)

// needsNoRepair is mandate.Answer.NeedsNoRepair for the read that has brought these findings.
func (a *Keeper) needsNoRepair(found proof.Findings, version string) bool {
	if found.File != "" {
		a.database = found
		return !a.cfg.HasNeighbour && presence.IsAlone(found.File, found.Name)
	}
	return version != "" && found.ClosedVersion == version
}

// markPresence comes before each write that may give a mandate. Only such an instance could repair the record.
func (a *Keeper) markPresence() {
	if a.database.File != "" {
		a.presence.Set(a.database.File, a.database.Name)
	}
}
