package status

import (
	"encoding/json"
	"fmt"

	"murder/cluster/admin"
)

const maxReport = 256 << 10

// checkReport refuses a learner's status that the admin API could not pass on. It would make the whole status fail,
// and murderctl reads that before it removes a node.
func checkReport(s admin.NodeStatus) error {
	encoded, err := json.Marshal(s) // package time decodes zone offsets that it does not encode
	if err != nil {
		return fmt.Errorf("its status is invalid: %w", err)
	}
	if len(encoded) > maxReport {
		return fmt.Errorf("its status has %d bytes, and the limit is %d", len(encoded), maxReport)
	}
	return nil
}
