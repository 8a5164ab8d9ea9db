// Package console tests the web console of real nodes: over HTTP, and with the cyrus build tag in headless Chromium.
package console
