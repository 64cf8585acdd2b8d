package topology

import (
	"net/http"

	rabbithole "github.com/michaelklishin/rabbit-hole/v3"
)

func testVhost(o *operator) {
	settings := rabbithole.VhostSettings{Tags: []string{"prod", "eu"}, DefaultQueueType: "quorum", Tracing: true}
	o.apply(func() (*http.Response, error) { return o.api().PutVhost(o.vhost, settings) })
	got, err := o.api().GetVhost(o.vhost)
	o.check(err)
	o.equal("settings", rabbithole.VhostSettings{Tags: got.Tags, DefaultQueueType: got.DefaultQueueType, Tracing: got.Tracing}, settings)

	limits, err := o.api().GetVhostLimits(o.vhost)
	o.check(err)
	o.equal("limits", len(limits), 0)
	o.succeed(o.api().PutVhostLimits(o.vhost, rabbithole.VhostLimitsValues{"max-connections": 10, "max-queues": 20}))
	o.succeed(o.api().DeleteVhostLimits(o.vhost, rabbithole.VhostLimits{"max-queues"}))
	o.succeed(o.api().PutVhost(o.vhost, settings))
	limits, err = o.api().GetVhostLimits(o.vhost)
	o.check(err)
	o.equal("limits", limits, []rabbithole.VhostLimitsInfo{{Vhost: o.vhost, Value: rabbithole.VhostLimitsValues{"max-connections": 10}}})

	o.apply(func() (*http.Response, error) { return o.api().DeleteVhost(o.vhost) })
	o.wantGone(o.api().GetVhost(o.vhost))
}

// putUser sends a new salt each time. An empty password gives a user who has none.
func (o *operator) putUser(name, password string, tags ...string) {
	o.Helper()
	o.apply(func() (*http.Response, error) {
		settings := rabbithole.UserSettings{Name: name, Tags: tags, HashingAlgorithm: rabbithole.HashingAlgorithmSHA512}
		if password != "" {
			settings.PasswordHash = rabbithole.Base64EncodedSaltedPasswordHashSHA512(password)
		}
		return o.api().PutUser(name, settings)
	})
}

func testUser(o *operator) {
	const name = "-Generated_name0"
	o.putUser(name, "first")
	o.succeed(o.api().UpdatePermissionsIn(o.vhost, name, rabbithole.Permissions{Read: ".*"}))
	o.equal("login", o.canConnect(name, "first"), true)

	limits, err := o.api().GetUserLimits(name)
	o.check(err)
	o.equal("limits", len(limits), 0)
	o.succeed(o.api().PutUserLimits(name, rabbithole.UserLimitsValues{"max-connections": 10, "max-channels": 20}))
	o.succeed(o.api().DeleteUserLimits(name, rabbithole.UserLimits{"max-channels"}))

	o.putUser(name, "second", "management", "policymaker")
	o.equal("login with the old password", o.canConnect(name, "first"), false)
	o.equal("login with the new password", o.canConnect(name, "second"), true)
	user, err := o.api().GetUser(name)
	o.check(err)
	o.equal("tags", user.Tags, rabbithole.UserTags{"management", "policymaker"})
	limits, err = o.api().GetUserLimits(name)
	o.check(err)
	o.equal("limits", limits, []rabbithole.UserLimitsInfo{{User: name, Value: rabbithole.UserLimitsValues{"max-connections": 10}}})

	o.putUser(name, "")
	o.equal("login of a user without a password", o.canConnect(name, "second"), false)
	o.apply(func() (*http.Response, error) { return o.api().DeleteUser(name) })
	o.wantGone(o.api().GetUser(name))
}

func testPermission(o *operator) {
	const user = "worker"
	o.putUser(user, "secret")
	for _, want := range []rabbithole.Permissions{{Read: ".*"}, {Configure: "^jobs$", Write: ".*"}} {
		o.apply(func() (*http.Response, error) { return o.api().UpdatePermissionsIn(o.vhost, user, want) })
		got, err := o.api().GetPermissionsIn(o.vhost, user)
		o.check(err)
		o.equal("permissions", rabbithole.Permissions{Configure: got.Configure, Write: got.Write, Read: got.Read}, want)
	}
	o.apply(func() (*http.Response, error) { return o.api().ClearPermissionsIn(o.vhost, user) })
	o.equal("login", o.canConnect(user, "secret"), false)
	o.succeed(o.api().ClearPermissionsIn(o.vhost, "deleted"))
}

func testTopicPermission(o *operator) {
	const user = "sensor"
	o.putUser(user, "")
	for _, p := range []rabbithole.TopicPermissions{{Exchange: "kept", Write: "^a"}, {Exchange: "kept", Read: "^b"}, {Exchange: "amq.topic", Read: ".*"}} {
		o.apply(func() (*http.Response, error) { return o.api().UpdateTopicPermissionsIn(o.vhost, user, p) })
	}
	o.apply(func() (*http.Response, error) { return o.api().DeleteTopicPermissionsIn(o.vhost, user, "amq.topic") })
	got, err := o.api().GetTopicPermissionsIn(o.vhost, user)
	o.check(err)
	o.equal("permissions", got, []rabbithole.TopicPermissionInfo{{User: user, Vhost: o.vhost, Exchange: "kept", Read: "^b"}})
	o.succeed(o.api().DeleteTopicPermissionsIn(o.vhost, "deleted", "kept"))
}

// The deletion of a namespace removes its resources in any order. An error other than 404 would leave a finalizer.
func testDeletedVhost(o *operator) {
	o.succeed(o.api().DeleteVhost(o.vhost))
	o.succeed(o.api().DeleteQueue(o.vhost, "gone"))
	o.succeed(o.api().DeleteExchange(o.vhost, "gone"))
	o.succeed(o.api().DeleteBinding(o.vhost, rabbithole.BindingInfo{Source: "gone", Destination: "gone", DestinationType: "queue", PropertiesKey: "~"}))
	o.succeed(o.api().ClearPermissionsIn(o.vhost, "guest"))
	o.succeed(o.api().DeleteTopicPermissionsIn(o.vhost, "guest", "gone"))
	o.succeed(o.api().DeletePolicy(o.vhost, "gone"))
	o.succeed(o.api().DeleteOperatorPolicy(o.vhost, "gone"))
	o.succeed(o.api().DeleteShovel(o.vhost, "gone"))
	o.succeed(o.api().DeleteFederationUpstream(o.vhost, "gone"))
}
