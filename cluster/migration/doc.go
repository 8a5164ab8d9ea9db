// Package migration takes over the map of a running Cyrus Murder, and gives it back.
//
// Who decides is one replicated setting, the phase. In "follow" the MUPDATE master of before does: writes that reach the
// leader go to it, and only what it tells changes our map. In "lead" the cluster does, and the master hears of every
// change before the backend has its answer. At no moment do both decide: the setting changes in the log while writes wait.
//
// Service connects this package to a node. Everything else lives at the leader, for one term. A new leader begins anew from the setting and a dump.
package migration
