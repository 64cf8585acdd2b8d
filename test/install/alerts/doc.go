// Package alerts tests each alert of deploy/prometheus with a real Prometheus, real nodes and the real incident.
//
// Prometheus gets the shipped configuration with all times divided by SPEED, which is 20 by default. With SPEED=1, the
// rules are exactly those that users install. A scrape must finish within its shortened interval, so lower SPEED on a
// busy machine. The tests of the chart's monitoring need HELM, the command that runs Helm.
//
// A new alert needs a rule in warren.rules.yml, a section in docs/operate/alerts.md, and a row in the table incidents.
// Then run make chart.
package alerts
