package main

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// timing is how long a top-level test took, with its subtests.
type timing struct {
	test    string
	seconds float64
}

// slowest lists the tests to look at first when a suite takes too long.
func slowest(all []timing) string {
	const count, threshold = 20, 5.0
	all = slices.DeleteFunc(all, func(t timing) bool { return t.seconds < threshold })
	slices.SortFunc(all, func(a, b timing) int { return cmp.Compare(b.seconds, a.seconds) })

	var b strings.Builder
	for _, t := range all[:min(len(all), count)] {
		fmt.Fprintf(&b, "slow %6.1fs  %s\n", t.seconds, t.test)
	}
	return b.String()
}
