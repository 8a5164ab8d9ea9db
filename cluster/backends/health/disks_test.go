package health

import (
	"testing"
	"time"

	"murder/cluster/admin"
)

func TestRoutineQueriesReadDisksOnce(t *testing.T) {
	now, routine := time.Now(), Query{Routine: true}
	read := diskReading{admin.Disk{At: now}, now}
	if !(diskReading{}).due(routine, now) || read.due(routine, now.Add(24*time.Hour)) {
		t.Error("a routine query must cause the first reading, and no other")
	}
	if read.due(Query{}, now.Add(time.Minute)) || !read.due(Query{}, now.Add(diskEvery)) {
		t.Error("an operator's query must repeat a reading that is old, and no other")
	}
}
