// Package backup lets one node read the queues and streams of all groups while they remain in use. Each group
// is captured at one index of its log. A Server holds the captures on the groups' leaders, and a Reader
// fetches them page by page. The caller checks permissions and writes the archive.
package backup
