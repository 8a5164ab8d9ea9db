package bench

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"murder/test/kit/harness"
	"murder/test/kit/lmtpline"
)

// What is left of the delivery rate of the commit MURDER_BENCH_BASELINE? One frontend runs that commit, and takes turns
// with one of this tree at the same backend. It should be run alone, because that frontend is not changed back.
func BenchmarkLMTPBaseline(b *testing.B) {
	commit := os.Getenv("MURDER_BENCH_BASELINE")
	if commit == "" {
		b.Skip("MURDER_BENCH_BASELINE names no commit")
	}

	programs := harness.Release{Commit: commit}.Programs(b)
	w := start(b)
	w.cluster.Use("f2", programs)
	if err := w.cluster.Stop("f2"); err != nil {
		b.Fatal(err)
	}
	if err := w.cluster.Start("f2"); err != nil {
		b.Fatal(err)
	}

	compareDeliveries(b, w, "of-baseline")
}

// What is left of the delivery rate if the trace is kept on disk? One frontend keeps it, and one does not. Set MURDER_BENCH_MS
// to 2000 or more, because the records are saved once a second.
func BenchmarkLMTPTrace(b *testing.B) {
	w := start(b)
	file := w.cluster.Env("F2_CONFIG")
	original, err := os.ReadFile(file)
	if err != nil {
		b.Fatal(err)
	}
	configure := func(text string) {
		err := os.WriteFile(file, []byte(text), 0o600)
		for _, id := range []string{"f1", "f2"} { // both, so that they are equally warm
			err = errors.Join(err, w.cluster.Stop(id), w.cluster.Start(id))
		}
		if err != nil {
			b.Fatal(err)
		}
	}

	configure(string(original) + "\n[trace]\nkeep = \"0s\"\n")
	defer configure(string(original))
	compareDeliveries(b, w, "on/off")

	for id, want := range map[string]bool{"f1": true, "f2": false} {
		if files, _ := os.ReadDir(filepath.Join(w.cluster.Dir, id, "data", "trace")); len(files) > 0 != want {
			b.Errorf("%s has %d trace files", id, len(files))
		}
	}
}

// compareDeliveries reports the rate through f1, divided by that through f2.
func compareDeliveries(b *testing.B, w *world, unit string) {
	const received = "Received: from a (a [192.0.2.1])\r\n\tby mx (Postfix) with ESMTP id 4F2A1C0E7B; "
	op := operation[*lmtpline.Conn]{conns: 8, open: lmtpline.Dial, do: func(conn *lmtpline.Conn, _ target) error {
		return deliver(received+time.Now().Format(time.RFC1123Z)+"\r\n"+message(), "u1")(conn, 0)
	}}
	span := time.Duration(number("MURDER_BENCH_MS", 500)) * time.Millisecond

	var ratios []float64
	for b.Loop() {
		rates := map[string]float64{}
		for _, id := range []string{"f2", "f1", "f1", "f2"} { // the backend slows down as the mailbox grows
			s, err := measureFor(target{name: id, addr: w.cluster.Addr(id, "lmtp"), pid: w.cluster.PID(id)}, op, span)
			if err != nil {
				b.Fatal(err)
			}
			rates[id] += s.rate
		}
		ratios = append(ratios, rates["f1"]/rates["f2"])
	}

	slices.Sort(ratios)
	b.ReportMetric(ratios[len(ratios)/2], unit)
	b.ReportMetric(ratios[len(ratios)/4], "lower-quartile")
	b.ReportMetric(ratios[len(ratios)*3/4], "upper-quartile")
}
