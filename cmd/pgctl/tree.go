package main

import "slices"

// commands returns the tree, in the order of the help. Daily verbs are on top; all else is a singular noun and a verb.
func commands() []*command {
	return slices.Concat(
		category("Create and change clusters",
			applyCommand(), diffCommand(), deleteCommand(), clusterGroup(), classGroup(), manifestGroup()),
		category("Inspect clusters",
			listCommand(), showCommand(), statusCommand(), explainCommand(), historyCommand(), eventsCommand(),
			topCommand(), logsCommand(), uiCommand()),
		category("Connect applications",
			psqlCommand(), dsnCommand(), roleGroup(), databaseGroup(), clientGroup()),
		category("Switch over and maintain clusters",
			switchoverCommand(), failoverCommand(), restartCommand(), instanceGroup(), upgradeGroup(), operationGroup(),
			rolloutGroup()),
		category("Back up and restore",
			backupGroup(), undoCommand(), cloneCommand(), restoreCommand()),
		category("Bring existing databases in",
			adoptCommand(), releaseCommand(), migrationGroup()),
		category("Run the installation",
			upCommand(), doctorCommand(), whatifCommand(), hostGroup(), secretGroup(), accessGroup(), systemGroup()),
		category("On this machine",
			contextGroup(), devGroup(), versionCommand(), completionCommand(), helpCommand()),
		hidden(daemonCommand(), guardCommand(), vipGuardGroup(), walCommand(), jobCommand(), manCommand()),
		hidden(relayCommand(), completeCommand()),
	)
}

// rootCommand returns pgctl itself, as the group of all commands.
func rootCommand(tree []*command) *command {
	root := group("pgctl", "run highly available PostgreSQL clusters on plain servers", tree...)
	root.Description = withExamples(
		"pgctl COMMAND --help describes a command, and pgctl help --all lists those of all groups.",
		"pgctl dev demo             # watch a failover on this machine",
		"pgctl up -f hosts.yaml     # install pgctl on your hosts",
		"pgctl apply -f shop.yaml   # create a cluster",
		"pgctl status               # check its health")
	return root
}

func category(name string, commands ...*command) []*command {
	for _, c := range commands {
		c.Category = name
	}
	return commands
}

// hidden leaves commands that only programs call out of the help.
func hidden(commands ...*command) []*command {
	for _, c := range commands {
		c.Hidden = true
	}
	return commands
}

func group(name, usage string, commands ...*command) *command {
	return &command{Name: name, Usage: usage, Subcommands: commands}
}

func clusterGroup() *command {
	return group("cluster", "edit, reload, refresh, undelete, advise, query; pause failover; slots and more",
		editCommand(), pauseCommand(), resumeCommand(), reloadCommand(), refreshCommand(), undeleteCommand(),
		adviseCommand(), queryCommand(), deviationsCommand(), compareCommand(), slotGroup(), leftoverGroup())
}

func instanceGroup() *command {
	return group("instance", "reinitialize an instance, or move it to another host", reinitCommand(), moveCommand())
}

func databaseGroup() *command {
	return group("database", "list the databases, or drop one", listDatabasesCommand(), dropDatabaseCommand())
}

func roleGroup() *command {
	return group("role", "list the roles, print or rotate a password, or drop a role",
		listRolesCommand(), passwordCommand(), rotatePasswordCommand(), retireCommand(), dropRoleCommand())
}

func clientGroup() *command {
	return group("client", "list who connects, or terminate sessions", listClientsCommand(), terminateCommand())
}

func migrationGroup() *command {
	return group("migration", "import a running PostgreSQL, and cut over to it",
		importCommand(), migrationRetryCommand(), migrationCutoverCommand(), migrationRollbackCommand(),
		migrationFinishCommand(), migrationAbortCommand())
}

func manifestGroup() *command {
	return group("manifest", "validate or export manifests, or apply them from git",
		validateCommand(), exportCommand(), schemaCommand(), gitGroup())
}

func accessGroup() *command {
	return group("access", "manage API tokens, teams, keys and certificates",
		tokenGroup(), teamGroup(), keyGroup(), certificateGroup())
}

func systemGroup() *command {
	return group("system", "upgrade or recover pgctl; settings, webhooks, virtual IPs, DNS, Kubernetes, Raft",
		systemUpgradeCommand(), systemRollbackCommand(), kitCommand(), recoverCommand(),
		settingGroup(), webhookGroup(), vipGroup(), dnsGroup(), kubeGroup(), raftGroup(), debugGroup())
}

func contextGroup() *command {
	return group("context", "log in to an installation, or switch to another",
		loginCommand(), contextListCommand(), contextUseCommand(), contextDeleteCommand())
}
