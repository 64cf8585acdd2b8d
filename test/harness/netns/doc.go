// Package netns creates and enters Linux network namespaces, and opens virtual network devices. It needs root.
package netns
