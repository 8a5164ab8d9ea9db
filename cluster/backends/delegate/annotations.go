package delegate

import (
	"context"

	"murder/cluster/peer/identity"
	"murder/fsm"
	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
)

// moved names messages and their destination. Neither it nor the response has an annotation, so a frontend cannot read or forge any.
type moved struct {
	Namespace mbox.Namespace `json:"namespace"`
	From      []byte         `json:"from"`
	To        []byte         `json:"to"`
	UIDs      []uint32       `json:"uids"`
}

// CarryAnnotations has the leader run cyrusadmin.CarryAnnotations.
func (s *Service) CarryAnnotations(ctx context.Context, from, to mbox.Name, uids []uint32) (found bool, err error) {
	if s.host.State().ClusterVersion() >= fsm.Version8 { // an older leader lacks the call
		found, err = atLeader(ctx, s, callAnnotations, moved{s.admin.Namespace(), []byte(from), []byte(to), uids})
	}
	return found, err
}

func (s *Service) carryAnnotations(ctx context.Context, _ identity.Member, req moved) (bool, error) {
	return cyrusadmin.CarryAnnotations(mbox.Name(req.From), mbox.Name(req.To), req.UIDs, func(name mbox.Name, run cyrusadmin.Task) error {
		e, _ := s.host.State().Get(name)
		return s.asAdmin(ctx, request{Server: e.Location.Server(), Namespace: req.Namespace}, run)
	})
}
