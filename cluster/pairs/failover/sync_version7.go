package failover

import (
	"context"

	"murder/fsm"
	"murder/internal/mbox"
)

// noteSyncOff keeps the finalization from overriding an operator's off.
func (s *Service) noteSyncOff(ctx context.Context, v *fsm.View, backend mbox.Server, mode fsm.SyncMode) error {
	if mode != fsm.SyncOff || v.ClusterVersion() >= fsm.Version8 {
		return nil
	}
	for _, server := range []mbox.Server{backend, v.Pair(backend).Replica()} { // either may be replaced before that
		if server == "" {
			continue
		}
		if err := s.host.Propose(ctx, fsm.SetSetting{Key: fsm.SettingSyncOff + string(server), Value: "chosen"}); err != nil {
			return err
		}
	}
	return nil
}
