package commands

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"murder/cluster/admin"
)

// errRefusesCertificate is not retried: it needs an operator, and users are affected meanwhile.
var errRefusesCertificate = errors.New("refuses the certificate")

// checkCertificates stops an upgrade while there are still frontends that can use all backends.
func (u *upgrade) checkCertificates(ctx context.Context, s admin.Status) error {
	list, err := admin.ListBackends.Do(ctx, u.client)
	if err != nil {
		return fmt.Errorf("listing the backends: %w", err)
	}
	return newlyRefused(list, func(id string) bool {
		n, _ := s.Member(id)
		return n.Version == u.to
	})
}

// newlyRefused returns an error if an upgraded frontend refuses a certificate that an earlier release accepts.
func newlyRefused(list admin.BackendList, upgraded func(node string) bool) error {
	for _, b := range list.Backends {
		for _, s := range b.Services {
			refuses := upgraded(s.Node) && s.State != admin.BackendUp && strings.Contains(s.LastError, "x509: ")
			worksBefore := func(other admin.BackendStatus) bool {
				return !upgraded(other.Node) && other.Service == s.Service && other.State == admin.BackendUp
			}
			if refuses && slices.ContainsFunc(b.Services, worksBefore) {
				return fmt.Errorf("since its upgrade, %s %w of %s: "+
					"run murderd config check --ask there, apply its fix, and reload", s.Node, errRefusesCertificate, b.Server)
			}
		}
	}
	return nil
}
