package scenarios

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/bridge/dial"
	"warren/management/api"
	"warren/node/settings"
	"warren/test/sim/cluster"
	"warren/test/sim/linktest"
	"warren/test/sim/network"
)

// simulatePairOf runs a test on a primary with some nodes, and on a standby that was given the URL of the first.
// The nodes listen for HTTP on loopback, so that URL must be on loopback too for the others to be learned.
func simulatePairOf(t *testing.T, nodes int, configure func(int, *settings.Config), test func(t *testing.T, east, west *fixture)) {
	linktest.RunWith(t, []int{nodes, 1}, configure, func(t *testing.T, c []*linktest.Cluster) {
		east, west := &fixture{c[0], t}, &fixture{c[1], t}
		east.Do("PUT", "/api/users/copier", linktest.Object{"password": "secret", "tags": "standby"}, nil)
		url := strings.Replace(east.feedURLs()[0], network.Address(1).String(), network.Loopback(1).String(), 1)
		west.standby("follow", []string{url})
		west.awaitRound()
		test(t, east, west)
	})
}

// wantStandbyRefusal runs a subcommand of standby that must fail with a text.
func (f *fixture) wantStandbyRefusal(want, verb string, args []string, flags ...string) {
	f.t.Helper()
	req := api.Request{Verb: "standby " + verb, Args: args, Seconds: 300, Options: map[string]string{}}
	for _, flag := range flags {
		req.Options[flag] = "true"
	}
	status, response := f.Request("POST", api.ControlPath, req)
	if status == http.StatusOK || !strings.Contains(string(response), want) {
		f.t.Fatalf("standby %s: got %d %s, want %q", verb, status, response, want)
	}
}

func (f *fixture) awaitSiteRole(role string) {
	f.t.Helper()
	f.Await("the role "+role, func() bool { return f.standbyStatus().Role == role })
}

func (f *fixture) wantToKeepServing() {
	f.t.Helper()
	<-time.After(time.Minute)
	f.Publish("amq.direct", "", "served")
}

func (f *fixture) awaitReportedProblem(want string) {
	f.t.Helper()
	f.Await("a standby to report "+want, func() bool {
		all := f.standbyStatus().Standbys
		return len(all) == 1 && all[0].LagSeconds > 30 && strings.Contains(all[0].Problem, want)
	})
}

func awaitOtherPrimaries(count int, sites ...*fixture) {
	for _, f := range sites {
		f.t.Helper()
		f.Await(fmt.Sprint(count, " other primaries"), func() bool { return len(f.standbyStatus().OtherPrimaries) == count })
	}
}

func TestStandbyContinuesAtLearnedAddresses(t *testing.T) {
	simulatePairOf(t, 3, func(int, *settings.Config) {}, func(t *testing.T, east, west *fixture) {
		checkEqual(t, "learned URLs", len(west.standbyStatus().Learned), 2)
		east.Kill(1)
		east.Via = 1
		west.awaitRound()
		west.wantStandbyRefusal("still answers", "promote", nil)
		west.standby("promote", nil, "force")
		east.awaitSiteRole(api.RoleSuperseded)
	})
}

func TestStandbyReportsAddressesThatItMayNotUse(t *testing.T) {
	restrict := func(_ int, cfg *settings.Config) { cfg.Links.AllowedHosts = must(dial.ParseHosts("127.0.0.1")) }
	simulatePairOf(t, 3, restrict, func(t *testing.T, _, west *fixture) {
		st := west.standbyStatus()
		if len(st.Learned) > 0 || strings.Count(fmt.Sprint(st.Unreachable), "links.allowed_hosts") != 2 {
			t.Errorf("got %+v", st)
		}
	})
}

func TestPrimaryRemembersASilentStandby(t *testing.T) {
	simulateStandby(t, func(t *testing.T, east, west *fixture) {
		checkEqual(t, "ID", east.standbyStatus().Standbys[0].ID, west.status().ClusterID)
		west.Cut(east.Cluster)
		east.startFromDisks(east.SnapshotDisks())
		east.awaitReportedProblem("stopped reporting")
		east.standby("unpair", nil)
		checkEqual(t, "standbys", len(east.standbyStatus().Standbys), 0)
	})
}

func TestPrimaryLearnsWhyItsStandbyHasStopped(t *testing.T) {
	simulateStandby(t, func(t *testing.T, east, west *fixture) {
		disks := east.SnapshotDisks()
		east.DeclareQueue("later", nil)
		west.awaitRound()
		east.startFromDisks(disks)
		east.awaitReportedProblem("gone back in time")
	})
}

func TestReportsOfAStandbyCostFewWrites(t *testing.T) {
	simulateStandby(t, func(t *testing.T, east, _ *fixture) {
		<-time.After(20 * time.Second)
		before := east.status().Groups[0].CommitIndex
		<-time.After(time.Minute)
		if entries := east.status().Groups[0].CommitIndex - before; entries > 8 {
			t.Errorf("%d entries in a minute", entries)
		}
	})
}

func TestBothClustersReportTwoPrimaries(t *testing.T) {
	for name, cause := range map[string]func(east, west *fixture, old []*cluster.DiskImage){
		"forced promotion of the superseded cluster": func(east, west *fixture, _ []*cluster.DiskImage) {
			west.failOver(east, 0)()
			east.awaitSiteRole(api.RoleSuperseded)
			<-time.After(time.Minute)
			east.standby("promote", nil, "force")
		},
		"disks from before a promotion": func(east, west *fixture, old []*cluster.DiskImage) {
			west.failOver(east, 0)()
			east.follow(west, "discard")
			<-time.After(time.Minute)
			east.startFromDisks(old)
		},
		"disks from before a handover": func(east, west *fixture, old []*cluster.DiskImage) {
			east.standby("handover", west.feedURLs())
			east.startFromDisks(old)
		},
		"withdrawn promotion": func(east, west *fixture, _ []*cluster.DiskImage) {
			defer west.failOver(east, 0)()
			west.wantStandbyRefusal("will no longer stop", "follow", east.feedURLs(), "discard", "allow-http")
		},
	} {
		t.Run(name, func(t *testing.T) {
			simulateStandby(t, func(t *testing.T, east, west *fixture) {
				cause(east, west, east.SnapshotDisks())
				east.wantToKeepServing()
				awaitOtherPrimaries(1, east, west)
				west.follow(east, "discard")
				awaitOtherPrimaries(0, east, west)
			})
		})
	}
}

func TestNewPasswordAfterAHandoverIsNoSecondPrimary(t *testing.T) {
	simulateStandby(t, func(t *testing.T, east, west *fixture) {
		east.standby("handover", west.feedURLs())
		west.Do("PUT", "/api/users/copier", linktest.Object{"password": "new", "tags": "standby"}, nil)
		east.standby("follow", []string{strings.Replace(west.feedURLs()[0], "secret", "new", 1)}, "allow-http")
		<-time.After(time.Minute)
		checkEqual(t, "other primaries", len(west.standbyStatus().OtherPrimaries), 0)
	})
}

func TestFormerPrimaryThatFollowsWithANewPasswordIsNoSecondPrimary(t *testing.T) {
	simulateStandby(t, func(t *testing.T, east, west *fixture) {
		repair := west.failOver(east, 0)
		east.Do("DELETE", "/api/users/copier", nil, nil)
		west.Do("PUT", "/api/users/copier", linktest.Object{"password": "new", "tags": "standby"}, nil)
		repair()
		awaitOtherPrimaries(1, west)

		east.standby("follow", []string{strings.Replace(west.feedURLs()[0], "secret", "new", 1)}, "allow-http", "discard")
		<-time.After(time.Minute)
		checkEqual(t, "other primaries", len(west.standbyStatus().OtherPrimaries), 0)
	})
}

func TestPromotionForATestLeavesProductionAlone(t *testing.T) {
	simulateStandby(t, func(t *testing.T, east, west *fixture) {
		east.DeclareQueue("in", nil)
		east.DeclareQueue("out", nil)
		east.SetParameter("shovel", "s", linktest.Object{"src-uri": "amqp://", "src-queue": "in", "dest-uri": "amqp://", "dest-queue": "out"})
		west.awaitRound()
		west.standby("promote", nil, "test")
		west.Publish("", "in", "first test")
		east.wantToKeepServing()
		east.awaitReportedProblem("for a test")
		checkEqual(t, "messages that the shovel has left", west.Ready("in"), 1)
		status, _ := west.Request("GET", "/readyz", nil)
		checkEqual(t, "readiness", status, http.StatusServiceUnavailable)

		west.follow(east, "discard")
		west.standby("promote", nil, "test")
		west.Publish("", "in", "second test")
		west.wantStandbyRefusal("still answers", "promote", nil)
		west.failOverAfterTest(east)
		checkEqual(t, "shovelled", linktest.Bodies(west.Drain("out", 1)), []string{"second test"})
		east.awaitSiteRole(api.RoleSuperseded)
	})
}

func (f *fixture) failOverAfterTest(primary *fixture) {
	defer f.Cut(primary.Cluster)()
	f.standby("promote", nil)
}

func TestEitherClusterEndsThePairing(t *testing.T) {
	for side, name := range []string{"primary", "standby"} {
		t.Run(name, func(t *testing.T) {
			simulateSites(t, 2, func(t *testing.T, sites []*fixture) {
				east, west := sites[0], sites[1]
				unpair := func() {
					sites[side].standby("unpair", nil)
					west.Await("both to know", func() bool { return west.standbyStatus().Unpaired && len(east.standbyStatus().Standbys) == 0 })
				}
				unpair()
				east.DeclareQueue("q", nil)
				east.Publish("", "q", "copied")
				west.follow(east)
				unpair()
				east.Publish("", "q", "not copied")
				<-time.After(5 * time.Second)
				west.standby("promote", nil)
				east.wantToKeepServing()
				checkEqual(t, "messages", []int{east.Ready("q"), west.Ready("q")}, []int{2, 1})
				awaitOtherPrimaries(0, east, west)
			})
		})
	}
}

func TestUnpairedPrimaryIsNotSuperseded(t *testing.T) {
	simulateStandby(t, func(t *testing.T, east, west *fixture) {
		repair := west.failOver(east, 0)
		east.standby("unpair", nil)
		repair()
		east.wantToKeepServing()
		checkEqual(t, "former primaries", len(west.standbyStatus().Peer), 0)
	})
}

func TestHandoverNeedsConsentForTransientMessages(t *testing.T) {
	simulateStandby(t, func(t *testing.T, east, west *fixture) {
		ch := east.Channel()
		must(ch.QueueDeclare("jobs", false, false, false, false, nil))
		east.Publish("", "jobs", "m")
		east.wantStandbyRefusal("jobs", "handover", west.feedURLs())
		checkEqual(t, "closed", ch.IsClosed(), false)
		east.standby("handover", west.feedURLs(), "discard")

		ch = west.Channel()
		must(ch.QueueDeclare("empty", false, false, false, false, nil))
		must(ch.QueueDeclare("exclusive", false, false, true, false, nil))
		west.Publish("", "exclusive", "m")
		(&mqttFixture{fixture: west}).connect(west.Node(0)).subscribe("a", 1)
		west.Publish("amq.topic", "a", "for a clean session")
		west.standby("handover", east.feedURLs())
	})
}

func TestHandoverKeepsTransientMessagesThatArriveAfterItsCheck(t *testing.T) {
	simulatePairOf(t, 3, func(int, *settings.Config) {}, func(t *testing.T, east, west *fixture) {
		east.DeclareQueue("in", nil)
		east.DeclareQueue("durable", nil)
		east.SetParameter("shovel", "s", linktest.Object{"src-uri": "amqp://", "src-queue": "in", "dest-uri": "amqp://", "dest-queue": "durable"})
		east.AwaitShovel("s", "running")
		ch := east.Channel()
		must(ch.QueueDeclare("jobs", false, false, false, false, nil))
		repair := west.Stall(east.Cluster)
		time.AfterFunc(time.Second, func() {
			defer repair()
			if err := ch.Publish("", "jobs", false, false, amqp091.Publishing{Body: []byte("late")}); err != nil {
				t.Error(err)
			}
		})
		east.wantStandbyRefusal("cancelled, because it would delete", "handover", nil)
		checkEqual(t, "kept", linktest.Bodies(east.Drain("jobs", 1)), []string{"late"})
		east.Publish("", "in", "m")
		east.AwaitReady("durable", 1)
		east.standby("handover", nil)
		checkEqual(t, "copied", west.Ready("durable"), 1)
	})
}

func TestHandoverChecksThatTheStandbyCanServe(t *testing.T) {
	mqttOnPrimary := func(site int, cfg *settings.Config) {
		if site == 0 {
			cfg.MQTT.Listen = openPort(cfg, mqttPort)
		}
	}
	for want, cause := range map[string]func(east, west *fixture){
		"alarm": func(_, west *fixture) {
			west.Do("POST", api.ControlPath, api.Request{Verb: "set_disk_free_limit", Args: []string{"1000000GB"}}, nil)
		},
		"maintenance":                   func(_, west *fixture) { west.Do("POST", api.ControlPath, api.Request{Verb: "drain"}, nil) },
		"mqtt, which clients use":       func(east, _ *fixture) { (&mqttFixture{fixture: east}).connect(1) },
		"mqtt, which clients have used": func(east, _ *fixture) { (&mqttFixture{fixture: east}).resume(1, "c").leave() },
	} {
		t.Run(want, func(t *testing.T) {
			simulatePairOf(t, 1, mqttOnPrimary, func(t *testing.T, east, west *fixture) {
				cause(east, west)
				<-time.After(10 * time.Second)
				conn := east.Connect()
				east.wantStandbyRefusal(want, "handover", nil)
				checkEqual(t, "closed", conn.IsClosed(), false)
				east.standby("handover", nil, "force")
			})
		})
	}
}
