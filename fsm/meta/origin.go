package meta

import "cmp"

// Links name their queues and offsets on other brokers after their cluster. A standby inherits its primary's ID
// and name for this purpose, so that its links continue where the primary's stopped.
const (
	originIDSetting   = "site/origin_id"
	originNameSetting = "site/origin_name"
)

// InheritOrigin returns the operations that set OriginID and OriginName.
func InheritOrigin(id, name string) []Op {
	return []Op{SettingPut{Name: originIDSetting, Value: id}, SettingPut{Name: originNameSetting, Value: name}}
}

// OriginID returns the cluster ID under which links keep their state on other brokers.
func (v *View) OriginID() string {
	id, _ := v.Setting(originIDSetting)
	return cmp.Or(id, v.clusterID)
}

// OriginName returns the name that the cluster has inherited, or "". Renaming the cluster removes it.
func (v *View) OriginName() string {
	name, _ := v.Setting(originNameSetting)
	return name
}

func (s *State) dropOriginNameIfRenamed(setting string) {
	if setting == GlobalParameterSetting(clusterNameParameter) && s.site().Role == SitePrimary {
		s.settings.delete([]byte(originNameSetting))
	}
}
