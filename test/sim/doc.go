// Package sim is the model checker. It runs generated schedules on clusters of real nodes, with an
// in-memory network, in-memory disks and simulated time, and checks each history against a reference
// model. docs/internals/testing.md describes its use, and README.md its workloads.
//
// The packages that all workloads share are:
//
//   - schedule: the schedule type, its text format, and the generator of clusters and faults
//   - runner: the step loop and the Workload interface
//   - cluster, network: real nodes on simulated machines, and fault injection
//   - timeline: the times of histories, and their text
//   - situation: the features that were in use during failovers, moves and other events
//   - scheduler, overlay: the order of goroutines, and the changes to Go's runtime that control it
//   - search: worker processes, hang detection and shrinking
//
// The workloads are queue, stream, link, mqtt, standby, undo and job. Each has three packages:
//
//   - ops defines its steps and generates them. It knows nothing about faults.
//   - driver implements runner.Workload. It executes the steps and records a history.
//   - model checks the history. It must not import engine code, which internal/tidy enforces.
//
// A schedule can mix workloads. Each program has its own vhost and history, so programs interact only
// through the cluster that they share. Every subset of a schedule's steps must be a valid schedule.
//
// A run takes place in one testing/synctest bubble in a worker process. Simulated time does not advance
// while a goroutine waits for a mutex, so no mutex may be held during I/O or a sleep. A seed determines
// the schedule and the delays of the network and the disks. In the binary of command build, it determines the whole run.
//
// To add a workload, write its three packages, then add it to Run, to package seeds, to the models that internal/tidy lists,
// and in package schedule to Schedule, ProgramOf, Workloads, parseStep, validate, profileOf and Default.
// Package scenarios holds hand-written tests on simulated clusters, and package linktest supports them.
// Package seeds lists the workloads, and the seeds of each tier of the tests.
// Command mutants measures the checker with planted faults, and command coverage shows what it does not reach.
package sim
