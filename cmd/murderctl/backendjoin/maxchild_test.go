package backendjoin

import (
	"math"
	"strings"
	"testing"
)

func TestChooseMaxChild(t *testing.T) {
	const none = math.MaxInt64
	for _, c := range []struct {
		host hostLimits
		want int
		why  string
	}{
		{hostLimits{32 << 30, 38000, none}, 4000, "32768 MiB"},
		{hostLimits{512 << 20, 38000, none}, 100, "512 MiB"},
		{hostLimits{64 << 30, 4915, none}, 4200, "TasksMax"},
		{hostLimits{64 << 30, 512, none}, 200, "TasksMax"},
		{hostLimits{64 << 30, none, 65536}, 600, "fs.file-max"},
		{hostLimits{none, none, none}, mostMaxChild, ""},
	} {
		if got, err := chooseMaxChild("", c.host); err != nil || got.Value != c.want || !strings.Contains(got.Why, c.why) || got.Raise || got.Exact {
			t.Errorf("%+v: got %+v, %v", c.host, got, err)
		}
	}

	host := hostLimits{8 << 30, none, none}
	if got, _ := chooseMaxChild("2500", host); got.Value != 2500 || !got.Exact || !strings.Contains(got.Why, "auto would give 1000") {
		t.Errorf("a number: %+v", got)
	}
	if got, _ := chooseMaxChild("auto", host); got.Value != 1000 || !got.Raise {
		t.Errorf("auto: %+v", got)
	}
	for _, bad := range []string{"0", "-1", "99", "100001", "2,000", "many", "200 babysit=1"} {
		if _, err := chooseMaxChild(bad, host); err == nil {
			t.Errorf("%q is accepted", bad)
		}
	}
}

func TestLowestSkipsWhatIsNoLimit(t *testing.T) {
	if got := lowest("0", "infinity [not set]", "max\n", "18446744073709551615", "4915 9000\n", ""); got != 4915 {
		t.Errorf("got %d", got)
	}
}
