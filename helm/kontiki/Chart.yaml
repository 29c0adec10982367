apiVersion: v2
name: kontiki
description: A replicated log and message queue
type: application
version: 0.4.0
appVersion: 0.4.0
keywords: [queue, log, messaging, raft]
