// Package site tests the mail site of deploy/compose, and the dashboard and alerts with a Prometheus that scrapes it.
package site
