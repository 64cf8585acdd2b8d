// Package command defines the commands of `warren ctl`. Each Command holds its syntax and help, its action on
// the node, and its output in the CLI. The CLI (cmd/warren) and the HTTP server (package management) both
// read the table in All, so a new command is one entry in the file for its subject.
//
// A Line is one invocation in the CLI. A task is one request on the node: it reaches the node only through
// the services in a Node, and sees the metadata filtered for its operator. Both belong to one request, and
// the package keeps no state between requests.
//
// Option parsing is in cmd/warren, formatting in package output, and transport in package client.
package command
