package config

import (
	"fmt"
	"math"
	"regexp"
	"strconv"
	"strings"
)

// Rate is a number of bytes per second, written as that number or like "40MB/s".
type Rate int64

// MinRate is the lowest limit. A lower number was most likely meant as MB/s.
const MinRate Rate = 1000

var ratePattern = regexp.MustCompile(`^(\d+(?:\.\d+)?) ?(?:([kKMG])(i)?)?B?(?:/s)?$`)

// UnmarshalText implements encoding.TextUnmarshaler. The TOML decoder also passes integers to it, as they are written.
func (r *Rate) UnmarshalText(text []byte) error {
	if n, err := strconv.ParseInt(string(text), 0, 64); err == nil {
		*r = Rate(n)
		return nil
	}
	if parts := ratePattern.FindStringSubmatch(string(text)); parts != nil {
		value, _ := strconv.ParseFloat(parts[1], 64) // the pattern allows only numbers
		base := map[string]float64{"": 1000, "i": 1024}[parts[3]]
		if value *= math.Pow(base, map[string]float64{"K": 1, "M": 2, "G": 3}[strings.ToUpper(parts[2])]); value < 1e15 {
			*r = Rate(math.Ceil(value))
			return nil
		}
	}
	return &valueError{string(text), fmt.Sprintf(`%q is not a rate: write it like "40MB/s"`, text)}
}

func (k *checker) rate(key string, r Rate) {
	if r != 0 && r < MinRate {
		k.add(key, `write it like "40MB/s", or 0 for no limit`, "%d bytes per second is less than 1kB/s", r)
	}
}
