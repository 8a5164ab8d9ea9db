// Package seed gives tests chance that can be had again: each says with which seed it ran, and takes one from
// MURDER_SEED. What a seed fixes is what a test does and in which order, not how the machine interleaves it.
package seed

import (
	"flag"
	"hash/crc32"
	"math/rand/v2"
	"os"
	"strconv"
	"testing"
)

// Rand returns a source and tells how to repeat it.
func Rand(t testing.TB) *rand.Rand {
	t.Helper()
	return From(Take(t))
}

// From returns the source of a seed.
func From(s uint64) *rand.Rand { return rand.New(rand.NewPCG(s, 0)) }

// Take returns a seed and tells how to repeat it. The seed depends only on the test's name, so that chance rejects no commit.
// With MURDER_LONG or MURDER_SOAK it is random.
func Take(t testing.TB) uint64 {
	t.Helper()
	if os.Getenv("MURDER_LONG") != "" || os.Getenv("MURDER_SOAK") != "" {
		return Or(t, rand.Uint64())
	}
	return Or(t, uint64(crc32.ChecksumIEEE([]byte(t.Name()))))
}

// Rapid makes rapid.Check use the seed of Take until the test ends, unless rapid was given its own.
// That seed is global, so tests that call Rapid must not run in parallel with each other.
func Rapid(t testing.TB) {
	t.Helper()
	value := flag.Lookup("rapid.seed").Value
	if value.String() != "0" {
		return
	}
	set := func(s uint64) {
		if err := value.Set(strconv.FormatUint(s, 10)); err != nil {
			t.Fatal(err)
		}
	}
	set(max(1, Take(t))) // 0 means random
	t.Cleanup(func() { set(0) })
}

// Or returns the seed in MURDER_SEED, or else s, and tells how to repeat it.
func Or(t testing.TB, s uint64) uint64 {
	t.Helper()
	if text := os.Getenv("MURDER_SEED"); text != "" {
		var err error
		if s, err = strconv.ParseUint(text, 10, 64); err != nil {
			t.Fatalf("MURDER_SEED: %v", err)
		}
	}
	t.Logf("MURDER_SEED=%d does the same again", s)
	return s
}
