package events

import (
	"cmp"
	"net/http"

	"murder/cluster/admin"
)

// actions are the routes that change the cluster as soon as they succeed, with the text of their event. The subject
// is the {id} in the path. Changes of mailboxes are in the history, and a disconnected session is recorded by its node.
var actions = map[string]string{
	"POST /v1/cluster/members/{id}/drain":   "was drained",
	"POST /v1/cluster/members/{id}/undrain": "was undrained",
	"POST /v1/cluster/members/{id}/promote": "was promoted to voter",
	"POST /v1/cluster/members/{id}/demote":  "was demoted to learner",
	"PUT /v1/cluster/members/{id}/address":  "got a new cluster address",
	"DELETE /v1/cluster/members/{id}":       "was removed from the cluster",
	"DELETE /v1/cluster/tokens/{id}":        "was revoked as a join token",
	"POST /v1/cluster/tokens":               "A join token was created",
	"POST /v1/cluster/transfer":             "Leadership was transferred",
	"POST /v1/cluster/finalize":             "The cluster version was finalized",
	"POST /v1/cluster/rotate-keys":          "A key rotation was advanced",
	"POST /v1/backends":                     "A backend was registered",
	"POST /v1/backends/set":                 "A backend's settings were changed",
	"POST /v1/backends/password":            "A backend's MUPDATE password was rotated",
}

// Audit records who has changed the cluster through api, which must be the result of admin.NewHandler.
func (s *Service) Audit(api http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet {
			api.ServeHTTP(w, r)
			return
		}
		status := &statusWriter{ResponseWriter: w}
		api.ServeHTTP(status, r) // which sets r.Pattern
		if text, ok := actions[r.Pattern]; ok && status.code == http.StatusOK {
			by, id := cmp.Or(admin.CallerOf(r.Context()).Name, "unknown"), r.PathValue("id")
			s.host.Log.Info("administrative action", "request", r.Method+" "+r.URL.Path, "by", by)
			s.host.Record(admin.SiteEvent{Kind: admin.EventAdmin, Subject: id, Text: text, By: by})
		}
	})
}

type statusWriter struct {
	http.ResponseWriter
	code int
}

func (w *statusWriter) WriteHeader(code int) {
	w.code = code
	w.ResponseWriter.WriteHeader(code)
}

// Unwrap is for http.ResponseController.
func (w *statusWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }
