package provision

import (
	"math"
	"regexp"
	"strconv"
	"strings"

	"murder/cluster/admin"
	"murder/cluster/peer/outcome"
	"murder/internal/cyrusadmin"
)

const (
	units = "KMGT"
	// maxLimit is in KiB. A larger number ends the imapd process (Cyrus: imapparse.c, getint32).
	maxLimit = math.MaxInt32
)

// At most two decimals, because "1,000M" and "1.000M" mean a thousand in some countries and one in others.
var limitPattern = regexp.MustCompile(`^(\d{1,12}(?:[.,]\d{1,2})?)\pZ*([KMGT])(?:I?B)?$`)

// ParseLimit converts a size such as "2G" or "500 MB" to KiB, and "none" to -1. All units are powers of 1024, as in Cyrus.
func ParseLimit(text string) (int64, error) {
	upper := strings.ToUpper(strings.TrimSpace(text))
	if upper == "NONE" || upper == "UNLIMITED" {
		return cyrusadmin.Unlimited, nil
	}
	parts := limitPattern.FindStringSubmatch(upper)
	if parts == nil {
		return 0, outcome.Refuse("%.40q is not a quota: write a size with a unit, such as 500M or 1.5G, or none", text)
	}

	number, _ := strconv.ParseFloat(strings.Replace(parts[1], ",", ".", 1), 64) // the pattern allows only numbers
	kib := math.Ceil(math.Ldexp(number, 10*strings.Index(units, parts[2])))
	switch {
	case kib == 0:
		return 0, outcome.Refuse("a quota of 0 would refuse all mail: write none for no limit")
	case kib > maxLimit:
		return 0, outcome.Refuse("Cyrus accepts only quotas below 2 TiB, not %.40q: write none for no limit", text)
	}
	return int64(kib), nil
}

// FormatKiB writes a size or a limit for people.
func FormatKiB(kib int64) string {
	if kib < 0 {
		return "none"
	}
	return admin.KiB(kib)
}
