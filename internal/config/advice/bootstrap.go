package advice

import (
	"errors"

	"murder/internal/config"
)

// BootstrapNotes warns if frontends and agents have, or would need, the secret that admits coordinators.
func BootstrapNotes(c *config.Config) []error {
	switch {
	case c.Cluster.BootstrapExpect == 0:
	case c.Votes() && c.Cluster.FrontendSecret == "":
		return []error{errors.New("cluster.bootstrap_secret_file also admits coordinators, which get the CA key: " +
			"set cluster.bootstrap_frontend_secret_file, and give frontends and agents only that secret (docs/guides/ansible.md#split-a-shared-bootstrap-secret)")}
	case !c.Votes() && c.Cluster.BootstrapSecret != "":
		return []error{errors.New("cluster.bootstrap_secret_file lets this host join as a coordinator and get the CA key: " +
			"replace it with cluster.bootstrap_frontend_secret_file (docs/guides/ansible.md#split-a-shared-bootstrap-secret)")}
	}
	return nil
}
