package daemon

import (
	"io"

	"github.com/prometheus/common/expfmt"

	"murder/cluster/operator/debug"
	clusterservice "murder/cluster/service"
)

func (d *daemon) registerDebug(h *clusterservice.Host) {
	d.debug.Register(h, debug.Config{
		Settings: func(w io.Writer) error { return d.current().DumpForReport(w) },
		Metrics:  d.writeMetrics,
	})
}

func (d *daemon) writeMetrics(w io.Writer) error {
	families, err := d.reg.Gather()
	if err != nil {
		return err
	}
	for _, family := range families {
		if _, err := expfmt.MetricFamilyToText(w, family); err != nil {
			return err
		}
	}
	return nil
}
