package admin

import (
	"reflect"
	"testing"
	"time"
)

func TestLargeNumbersAreDescribedAs64Bits(t *testing.T) {
	for _, number := range []reflect.Type{reflect.TypeFor[time.Duration](), reflect.TypeFor[int64](), reflect.TypeFor[uint64]()} {
		if s := (typeIndex{}).describe(number); s.Format != "int64" {
			t.Errorf("%v has the format %q", number, s.Format)
		}
	}
}
