//! Calls the handler of each admin operation. The client's `wire/admin/operations.rs` describes them.

use futures::future::BoxFuture;

use super::call::Call;
use crate::transport::Net;
use crate::wire::admin::{AdminServiceRequest as Request, AdminServiceResponse as Response};

/// Matches a request, and wraps its handler's result in the response of the same name.
macro_rules! respond {
    ($request:ident, $($variant:ident { $($fields:tt)* } => $handler:expr,)*) => {
        match $request {
            $(Request::$variant { $($fields)* } => Box::pin(async move { Response::$variant($handler) }),)*
        }
    };
}

impl<N: Net> Call<'_, N> {
    pub fn execute(&self, request: Request) -> BoxFuture<'_, Response> {
        let admin = self.admin;
        let call = self;
        respond! { request,
            Status { stale } =>
                call.read_unless(stale, async { Ok(admin.cluster_status().await) }).await,
            NodeStatus {} => Ok(admin.node_report()),
            Audit {} => call.changed(admin.audit().await),
            Checkpoint {} => admin.checkpoint().await,
            NodeAudit { index } => admin.node_audit(index).await,
            Cluster {} => call.read(async { Ok(admin.members()) }).await,
            ClusterInfo {} => Ok(admin.cluster_info()),
            Join { member } => admin.join(member).await,
            Promote { node } => call.changed(admin.promote(node).await),
            Remove { node } => call.changed(admin.remove(node).await),
            Leave {} => call.leave().await,
            Transfer { to } => call.changed(admin.transfer(to).await),
            Channels {} => call.read(async { Ok(admin.channel_list().await) }).await,
            Channel { name } => call.read(admin.channel(&name)).await,
            CreateChannel { name, qos } => call.changed(admin.create_channel(&name, &qos).await),
            RemoveChannel { name } => call.changed(admin.remove_channel(&name).await),
            RemoveProxy { channel, proxy } =>
                call.changed(admin.remove_proxy(&channel, &proxy).await),
            DeleteProxy { channel, proxy } => admin.delete_proxy(&channel, &proxy).await,
            Qos { target } => call.read(admin.qos(&target)).await,
            SetQos { target, wish: spec } => call.changed(admin.set_qos(&target, &spec).await),
            ValidateQos { target, wish: spec } =>
                call.read(admin.validate_qos(&target, &spec)).await,
            Admins { channel } => call.read(admin.admins(&channel)).await,
            CreateAdmin { channel, side, name, qos, types } =>
                call.changed(admin.create_admin(&channel, side, &name, &qos, types).await),
            RemoveAdmin { channel, side, name } =>
                call.changed(admin.remove_admin(&channel, side, &name).await),
            CreateProxy { channel, wish: spec } =>
                call.changed(admin.create_proxy(&channel, spec).await),
            Suspend { target, suspended } => call.changed(admin.suspend(&target, suspended).await),
            Subscribe { target, add, remove } =>
                call.changed(admin.subscribe(&target, add, remove).await),
            OfferedTypes { channel } => call.read(admin.offered_types(&channel)).await,
            BackupBegin {} => call.begin_backup().await,
            BackupPlan { backup } => admin.backup_plan(backup).await,
            BackupPiece { backup, file, offset } => admin.backup_piece(backup, file, offset).await,
            BackupHasRemoved { backup } => admin.backup_has_removed(backup),
            BackupEnd { backup } => admin.backup_end(backup),
            BackupLog { after } => call.changed(admin.backup_log(after).await),
            NoteArchive { url, progress } => admin.note_archive(url, progress).await,
            ForgetArchive { url } => admin.forget_archive(url).await,
            RestrictLane { channel, proxy, lane } => admin.restrict_lane(&channel, &proxy, lane).await,
            DeadLetters { channel, from, limit } =>
                call.read(admin.dead_letters(call.principal, &channel, from, limit)).await,
            DeadLetter { channel, seq } =>
                call.read(admin.dead_letter(call.principal, &channel, seq)).await,
            ReplayLetters { channel, sequences, to_all } =>
                call.changed(admin.replay_letters(&channel, sequences, to_all).await),
            DefineBridge { name, wish: spec } =>
                call.changed(admin.define_bridge(&name, spec).await),
            Bridges {} => call.read(async { Ok(admin.bridge_reports().await.0) }).await,
            ChangeBridge { name, change } => call.changed(admin.change_bridge(&name, change).await),
            RemoveBridge { name } => call.changed(admin.remove_bridge(&name).await),
            Provenances { channel, seqs, stale } =>
                call.read_unless(stale, async { admin.provenances(&channel, &seqs) })
                    .await
                    .map(|answer| answer.value),
            StartMove { spec } => admin.start_move(call.principal, spec).await,
            MoveTasks { source } =>
                call.read(async { admin.move_tasks(&source) }).await.map(|answer| answer.value),
            CancelMove { source, id } => admin.cancel_move(&source, id).await,
            DropLetters { channel, sequences } =>
                call.changed(admin.drop_letters(&channel, sequences).await),
            Clusters {} => call.read(async { Ok(admin.clusters().await) }).await,
            ChangeClusters { change } => call.changed(admin.change_clusters(change).await),
            ReportCluster { report, member } => admin.record_cluster_report(report, member).await,
            SetFilter { target, filter } =>
                call.changed(admin.set_filter(&target, filter.as_deref()).await),
            Filters { channel } => call.read(admin.filters(&channel)).await,
            BridgeFilters {} => call.read(async { Ok(admin.bridge_filters()) }).await,
            Explain { channel, seq, proxy } =>
                call.read(admin.explain(call.principal, &channel, seq, proxy.as_ref())).await,
            Events { channel, query } => call.read(admin.events(&channel, &query)).await,
            Event { channel, seq } => call.read(admin.event(&channel, seq)).await,
            KeyEvents { channel, query } => call.read(admin.key_events(&channel, &query)).await,
            EraseEvents { channel, erasure, dry_run, cursor } =>
                call.changed(admin.erase_events(call.principal, channel, erasure, dry_run, cursor).await),
            CountLastValues { channel } => admin.count_last_values(&channel).await,
            Subjects { channel, query } => call.read(admin.subjects(&channel, &query)).await,
            LastOfSubject { channel, subject, after, wait_ms } =>
                admin.last_of_subject(&channel, &subject, after, wait_ms).await,
            CancelSubject { channel, subject } =>
                call.changed(admin.cancel_subject(&channel, &subject, false).await),
            CancelPending { channel, subject } =>
                call.changed(admin.cancel_subject(&channel, &subject, true).await),
            Purge { channel, proxy, filter, cursor } =>
                call.changed(admin.purge(&channel, &proxy, filter.as_deref(), cursor).await),
            Seek { channel, proxy, start } =>
                call.changed(admin.seek(&channel, &proxy, start).await),
            AddUser { name, rights, token } =>
                call.changed(admin.add_user(name, rights, token).await),
            ChangeUser { name, change } => call.changed(admin.change_user(name, change).await),
            RotateUser { name, token, overlap_ms } =>
                call.changed(admin.rotate_user(name, token, overlap_ms).await),
            RemoveUser { name } => call.changed(admin.remove_user(name).await),
            Users {} => call.read(async { Ok(admin.users()) }).await,
            Whoami {} => Ok(call.whoami()),
            Connections {} => call.read(admin.connections(call.context.deadline)).await,
            NodeConnections {} => admin.node_connections().await,
            CloseConnection { id } =>
                call.changed(admin.close_connection(id, call.context.deadline).await),
            CloseNodeConnection { id } => admin.close_node_connection(id).await,
            CreateWebhook { channel, wish: spec, webhook } =>
                call.changed(admin.create_webhook(call.principal, &channel, spec, webhook).await),
            SetWebhook { channel, proxy, webhook } =>
                call.changed(admin.set_webhook(call.principal, &channel, &proxy, webhook).await),
            RemoveWebhook { channel, proxy } =>
                call.changed(admin.remove_webhook(&channel, &proxy).await),
            Webhooks { channel } => call.read(admin.webhooks(&channel)).await,
            Dedup { channel } => call.read(async { admin.dedup(&channel) }).await,
            Records { channel } => call.read(async { admin.records(&channel) }).await,
            Overview { query } =>
                call.read_unless(query.stale, async { Ok(admin.overview(call.principal, &query).await) }).await,
            Nodes {} => Ok(admin.answer(None, admin.node_list().await)),
            HttpUrl {} => Ok(admin.http_url()),
            ReportHost { report } => admin.report_host(report).await,
            ReportBalancer { name, pool, stops } => admin.report_balancer(name, pool, stops),
            ReportNode { node, load } => admin.report_node(node, load),
            Hosts {} => call.read(async { admin.hosts() }).await,
            DrainHost { name, drained } => call.changed(admin.drain_host(name, drained).await),
            ForgetHost { name } => call.changed(admin.forget_host(name).await),
            Traffic { pool } => admin.traffic(&pool, call.is_forwarded).await,
            System { stale } =>
                call.read_unless(stale, async { Ok(admin.system_report(call.principal).await) }).await,
            Announce { events } => admin.announce(&events).await,
            ProxyFilters { channel, proxy } =>
                call.read(async { admin.proxy_filters(&channel, &proxy) }).await,
            Labels { channel } => call.read(async { admin.labels(&channel) }).await,
            ChangeLabels { channel, labels } =>
                call.changed(admin.change_labels(&channel, labels).await),
            SetSchedule { channel, name, spec } =>
                call.changed(admin.set_schedule(&channel, &name, spec).await),
            PauseSchedule { channel, name, paused } =>
                call.changed(admin.pause_schedule(&channel, &name, paused).await),
            RunSchedule { channel, name } => call.changed(admin.run_schedule(&channel, &name).await),
            StalledSchedules {} => call.read(admin.stalled_schedules()).await,
            RemoveSchedule { channel, name } =>
                call.changed(admin.remove_schedule(&channel, &name).await),
            Schedule { channel, name } =>
                call.read(admin.schedule(call.principal, &channel, &name)).await,
            Schedules { channel } =>
                call.read(admin.schedules(call.principal, channel.as_ref())).await,
            Backlogs { channel, proxy } =>
                call.read(admin.backlogs(&channel, proxy.as_ref())).await,
            Jobs { channel, proxy, query } =>
                call.read(admin.jobs(call.principal, &channel, &proxy, query)).await,
            Identities { channel, seqs } =>
                call.read(admin.identities(call.principal, &channel, seqs)).await,
            RecordStackTrace { channel, proxy, seqs, text } =>
                admin.record_stack_trace(&channel, proxy, seqs, text).await,
            GiveUpLost { channel, from, end, dry_run } =>
                call.changed(admin.give_up_lost(&channel, (from, end), dry_run).await),
            StartJobs { channel, proxy, seqs } =>
                call.changed(admin.start_jobs(&channel, &proxy, seqs).await),
            RetryWaitingJobs { channel, proxy, seqs } =>
                call.changed(admin.retry_jobs(&channel, &proxy, seqs, true).await),
            RetryJobs { channel, proxy, seqs } =>
                call.changed(admin.retry_jobs(&channel, &proxy, seqs, false).await),
            GiveUpJobs { channel, proxy, seqs, reason } =>
                call.changed(admin.give_up_jobs(call.principal, &channel, &proxy, seqs, reason).await),
            CancelJobs { channel, proxy, seqs } =>
                call.changed(admin.cancel_jobs(&channel, &proxy, seqs).await),
            CancelJob { channel, proxy, job } =>
                call.changed(admin.cancel_job(&channel, &proxy, &job).await),
            JobStatus { channel, proxy, job, results, wait_ms } =>
                call.read(admin.job_status(call.principal, (&channel, &proxy), &job, results, wait_ms)).await,
            CancelJobById { channel, proxy, id, from } =>
                call.changed(admin.cancel_job_by_id(&channel, &proxy, &id, from).await),
            FindLetters { channel, filter, from, limit } =>
                call.read(admin.find_letters(call.principal, channel, filter, from, limit)).await,
            FindProxies { search } =>
                call.read(async { Ok(admin.find_proxies(call.principal, search).await) }).await,
            AddAccessKey { name, key } => call.changed(admin.add_access_key(name, key).await),
            AccessKeys { name } => call.read(async { admin.access_keys(name.as_ref()) }).await,
            RemoveAccessKey { name, id } =>
                call.changed(admin.remove_access_key(name.as_ref(), id).await),
            UpdateBridge { name, update } => call.changed(admin.update_bridge(&name, update).await),
            CheckBridge { name } => call.read(admin.check_bridge(&name)).await,
            BridgeDetails {} => call.read(async { Ok(admin.bridge_reports().await.1) }).await,
            RotateCluster { name, token, overlap_ms } =>
                call.changed(admin.rotate_cluster(name, token, overlap_ms).await),
            PermitRelay { name, relay } => call.changed(admin.permit_relay(name, relay).await),
            MemberDetails {} => call.read(async { Ok(admin.member_details()) }).await,
            PeerLegs { legs, known_as } =>
                call.read(admin.peer_legs(call.principal, &legs, known_as.as_ref())).await,
            UpdateImport { channel, proxy, update, known_as } =>
                admin.update_import(call.principal, (channel, proxy), update, known_as.as_ref()).await,
            ForgetBridge { tag, leaving } => admin.forget_bridge(call.principal, tag, leaving).await,
            RemoveImport { channel, proxy } =>
                admin.remove_import(call.principal, &channel, &proxy).await,
            SetTime { dry_run } => call.changed(admin.set_time(dry_run).await),
            SetQuota { name, spec } => call.changed(admin.set_quota(&name, spec).await),
            RemoveQuota { name } => call.changed(admin.remove_quota(&name).await),
            Forecast { requests } =>
                call.read(async { Ok(admin.forecast(call.principal, requests).await) }).await,
            Redefine { requests, accepted } =>
                call.changed(admin.redefine(call.principal, requests, accepted).await),
            Quotas {} => call.read(async { Ok(admin.quotas(call.principal).await) }).await,
        }
    }
}
