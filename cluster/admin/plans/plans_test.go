package plans

import (
	"testing"
	"time"
)

func TestCache(t *testing.T) {
	t.Parallel()
	type step struct {
		after time.Duration
		req   PlanRequest
		want  PlanVerdict
	}
	show := func(digest string) step { return step{req: PlanRequest{Step: Show, Digest: digest}} }
	check := func(digest string, changed bool) step {
		return step{req: PlanRequest{Step: Check, Digest: digest}, want: PlanVerdict{Changed: changed}}
	}
	for name, steps := range map[string][]step{
		"no earlier plan":              {check("a", false), check("b", false)},
		"same plan":                    {show("a"), check("a", false)},
		"the last plan counts":         {show("a"), show("b"), check("a", true)},
		"a refusal shows the new plan": {show("a"), check("b", true), check("c", true), check("c", false)},
		"a failed apply keeps it":      {show("a"), check("a", false), check("b", true)},
		"an applied plan is dropped":   {show("a"), {req: PlanRequest{Step: Done}}, check("b", false)},
		"kept for an hour":             {show("a"), {lifetime, PlanRequest{Step: Check, Digest: "b"}, PlanVerdict{Changed: true}}},
		"expired":                      {show("a"), {after: lifetime + time.Second, req: PlanRequest{Step: Check, Digest: "b"}}},
		"other operator, command or subject": {show("a"),
			{req: PlanRequest{Step: Check, Digest: "b", By: "ops"}},
			{req: PlanRequest{Step: Check, Digest: "b", Command: "resync"}},
			{req: PlanRequest{Step: Check, Digest: "b", Subject: "user.b"}},
			check("b", true)},
		"a plan that keeps changing is applied as shown last": {
			{req: PlanRequest{Step: Show, Digest: "a", AsOf: 10}},
			{req: PlanRequest{Step: Check, Digest: "b", AsOf: 20}, want: PlanVerdict{Changed: true}},
			{req: PlanRequest{Step: Check, Digest: "c", AsOf: 30}, want: PlanVerdict{AsOf: 20}}},
	} {
		var c Cache
		now := time.Now()
		for i, s := range steps {
			now = now.Add(s.after)
			if got, err := c.step(s.req, now); err != nil || got != s.want {
				t.Errorf("%s, step %d: %+v, %v; want %+v", name, i, got, err, s.want)
			}
		}
	}
}
