// Package ordinary runs the applications of package app on real Linux nodes, in ordinary surroundings.
//
// TestApplications checks their results, and that no protection engaged. TestComparison compares their speed with
// earlier releases and RabbitMQ. TestSetUpScript checks the exact answers on which a deployment's script relies.
// TestHealthyServices checks that doctor and the timeline warn of no healthy application.
// README.md describes the variables and the verdicts.
package ordinary
