package failover

import (
	"context"
	"slices"

	"murder/cluster/pairs/pairjob"
	"murder/internal/mbox"
)

// readAdopted returns records for folders that only the replica has.
func (s *Service) readAdopted(ctx context.Context, replica mbox.Server, names []mbox.Name) (records []mbox.Entry, _ error) {
	if len(names) == 0 {
		return nil, nil
	}
	c, err := s.admin.Dial(ctx, replica)
	if err != nil {
		return nil, err
	}
	defer c.Close()

	folders, err := c.States(ctx, names)
	for _, f := range folders {
		records = append(records, mbox.Entry{Name: f.Name, Location: mbox.At(replica, f.Partition), ACL: f.ACL, State: mbox.Active})
	}
	return records, err
}

// adopt writes those records, unless they are unusable. It returns the other unusable ones.
func (s *Service) adopt(ctx context.Context, replica mbox.Server, records, unusable []mbox.Entry) ([]mbox.Entry, error) {
	for _, e := range records {
		if i := slices.Index(unusable, e); i >= 0 {
			unusable = slices.Delete(unusable, i, i+1)
			continue
		}

		w := mbox.Write{Kind: mbox.Activate, Name: e.Name, Location: e.Location, ACL: e.ACL, IfIndex: mbox.IfAbsent, By: pairjob.Session(s.host, replica)}
		if _, err := s.host.Write(ctx, []mbox.Write{w}); err != nil {
			return nil, err
		}
	}
	return unusable, nil
}
