//! Applies a batch: runs its commands in order and produces one reply for each. The submodules
//! implement the commands.

mod access_keys;
mod append;
mod bridge_updates;
mod bridges;
mod cron;
mod dead_letter_channel;
mod dead_letters;
mod define;
mod erase;
mod exclusive;
mod expect;
mod failure_texts;
mod filter;
mod hosts;
mod inactivity;
mod labels;
mod lanes;
mod loops;
mod member_clusters;
mod moves;
mod pages;
mod protection;
mod publish;
mod qos;
mod quotas;
mod redefine;
mod restricted_lanes;
mod revise;
mod seek;
mod settle;
mod step;
mod subjects;
mod subscribe;
mod system;
mod transact;
mod users;
mod webhooks;

use super::{Batch, Command, Machine, Reply};
use crate::machine::BindImport;
use crate::machine::LaterRightsChange;
use crate::types::{Code, Rejection, Tenure};
use define::ProxyRequest;
use lanes::{Opening, OpeningUser};
use step::{Answer, LogPosition};

impl Machine {
    /// Applies the entry at `index`; one reply per command.
    ///
    /// A batch whose first command begins a tenure makes `index` the tenure. Any other batch that
    /// names another tenure than the current one is refused whole.
    pub fn apply_batch(&mut self, index: u64, batch: &Batch) -> Vec<Reply> {
        self.applied = index;
        self.touched.clear();
        if matches!(batch.commands.first(), Some(Command::BeginTenure { .. })) {
            self.tenure = Tenure(index);
        } else if batch.tenure != self.tenure {
            let refusal = tenure_lost(batch.tenure, self.tenure);
            return batch.commands.iter().map(|_| Reply::Rejected(refusal.clone())).collect();
        }
        self.transaction_ids.sweep(self.stamp, batch.stamp);
        self.stamp = self.stamp.max(batch.stamp);
        let mut place = LogPosition { index, command: 0, event: 0 };
        let mut replies = Vec::with_capacity(batch.commands.len());
        for command in &batch.commands {
            let answer = self.check_pages(command).and_then(|()| self.run(place, command));
            replies.push(answer.unwrap_or_else(Reply::Rejected));
            place.command = place.command.saturating_add(1);
            for publish in command.publishes() {
                place.event = place.event.saturating_add(publish.count);
            }
        }
        self.trim_to_quotas();
        replies
    }

    /// Runs a command, unless a rule that holds for several kinds of commands refuses it.
    fn run(&mut self, place: LogPosition, command: &Command) -> Answer {
        system::check(command)?;
        self.check_protection(command)?;
        let with_texts = self.failure_texts_at_stake(command);
        let reply = self.step_under_quotas(place, command)?;
        self.delete_failure_texts(with_texts);
        self.raise_level(command.level());
        Ok(reply)
    }

    /// Runs a command, and counts the bytes of the channels that it has changed.
    fn step_under_quotas(&mut self, place: LogPosition, command: &Command) -> Answer {
        if !self.has_quotas() {
            return self.step(place, command);
        }
        self.check_quota_counts(command)?;
        let earlier = self.take_touched();
        let answer = self.step(place, command);
        for id in std::mem::replace(&mut self.touched, earlier) {
            self.count_bytes(id);
            self.touched.insert(id);
        }
        if let Ok(Reply::ChannelCreated { channel }) = &answer {
            self.remove_spare_dead_letter_channels(*channel);
        }
        answer
    }

    fn step(&mut self, place: LogPosition, command: &Command) -> Answer {
        match command {
            Command::BeginTenure { .. } if place.command == 0 => {
                Ok(Reply::TenureBegun { tenure: self.tenure })
            }
            Command::BeginTenure { .. } => Err(Rejection::new(
                Code::BadRequest,
                "a tenure begins only with the first command of an entry",
            )),
            Command::CreateChannel { name, qos } => self.create_channel(name, qos),
            Command::DeleteChannel { channel } => self.delete_channel(*channel),
            Command::CreateProxy { channel, name, start, admin, qos, types } => {
                let request =
                    ProxyRequest { name, start: *start, admin: admin.as_ref(), qos, types };
                self.create_proxy(*channel, &request)
            }
            Command::DeleteProxy { proxy } => {
                self.check_unbridged(*proxy)?;
                self.delete_proxy(*proxy)
            }
            Command::CreateAdmin { channel, side, name, qos, types } => {
                self.create_admin(*channel, *side, name, qos, types)
            }
            Command::DeleteAdmin { channel, side, name } => {
                self.delete_admin(*channel, *side, name)
            }
            Command::SetQos { target, changes } => self.set_qos(target, &qos::settings(changes)),
            Command::ChangeQos { target, settings } => self.set_qos(target, settings),
            Command::Suspend { target, suspended } => self.suspend(target, *suspended),
            Command::OpenLane { channel, target, opener, admin }
            | Command::OpenSeatedLane { channel, target, opener, admin } => {
                let limit_checked = matches!(command, Command::OpenSeatedLane { .. });
                let (opener, admin) = (*opener, admin.as_ref());
                let asked = Opening { target, opener, admin, limit_checked, user: None };
                self.open_lane(place, *channel, &asked)
            }
            Command::OpenOwnedLane {
                channel,
                target,
                opener,
                admin,
                owner,
                limit_checked,
                takes_over,
            } => {
                let user = Some(OpeningUser { name: owner, takes_over: *takes_over });
                let (opener, admin, limit_checked) = (*opener, admin.as_ref(), *limit_checked);
                self.open_lane(
                    place,
                    *channel,
                    &Opening { target, opener, admin, limit_checked, user },
                )
            }
            Command::ExpireLanes { lanes } => self.expire_lanes(lanes),
            Command::CloseLane { lane, epoch } => self.close_lane(*lane, *epoch),
            Command::ForgetBridge { lanes, reporter } => {
                self.forget_bridge(lanes, reporter.as_ref())
            }
            Command::Publish(publish) => self.publish(place.payload_key(), publish),
            Command::Announce(publish) => self.announce(place.payload_key(), publish),
            Command::Transact(transact) => {
                Ok(Reply::Transacted(self.transact(place.payload_key(), transact)))
            }
            Command::TransactIf(transact, expectations) => {
                Ok(Reply::Transacted(self.transact_if(place.payload_key(), transact, expectations)))
            }
            Command::EraseEvents { channel, sequences, .. } => {
                self.erase_events(*channel, sequences)
            }
            Command::SkipSequences { lane, epoch, through } => {
                self.skip_sequences(*lane, *epoch, *through)
            }
            Command::Settle(settle) => self.settle(settle),
            Command::CountAttempts { proxy, sequences } => self.count_attempts(*proxy, sequences),
            Command::Delay { proxy, events } => self.delay(*proxy, events),
            Command::RecordRate { proxy, used } => self.record_rate(*proxy, *used),
            Command::RecordLeases { proxy, leases } => self.record_leases(*proxy, leases),
            Command::RecordJobs { proxy, leases, jobs } => self.record_jobs(*proxy, leases, jobs),
            Command::Checkpoint => Ok(Reply::Checkpoint { index: place.index, hash: self.hash() }),
            Command::ReplayLetters { channel, sequences, to } => {
                self.replay_dead_letters(*channel, sequences, *to, false)
            }
            Command::ReplayLettersWithIds { channel, sequences, to } => {
                self.replay_dead_letters(*channel, sequences, *to, true)
            }
            Command::DropLetters { channel, sequences } => {
                self.drop_dead_letters(*channel, sequences)
            }
            Command::StartMove { channel, end, spec } => self.start_move(*channel, *end, spec),
            Command::AdvanceMove { channel, id } => self.advance_move(*channel, *id),
            Command::CancelMove { channel, id } => self.cancel_move(*channel, *id),
            Command::TrimHistory { channels } => self.trim_history(channels),
            Command::Hold { proxy, holder } => self.hold(*proxy, *holder),
            Command::Subscribe { target, add, remove } => self.subscribe(target, add, remove),
            Command::MarkActive { proxies } => self.mark_active(proxies),
            Command::ExpireProxies { proxies } => self.expire_proxies(proxies),
            Command::AddCluster(member) => self.add_cluster(member),
            Command::RemoveCluster { name } => self.remove_cluster(name),
            Command::BindCluster { name, cluster } => self.bind_cluster(name, *cluster),
            Command::DefineBridge { name, wish: spec } => self.define_bridge(name, spec),
            Command::UpdateBridge { bridge, update } => self.update_bridge(*bridge, update),
            Command::ConfirmImportUpdate { bridge, remote, update } => {
                self.confirm_import_update(*bridge, remote, update)
            }
            Command::RotateCluster { name, token, overlap_ms } => {
                self.rotate_cluster(name, *token, *overlap_ms)
            }
            Command::PermitRelay { name, relay } => self.permit_relay(name, *relay),
            Command::DeleteBridge { bridge } => self.delete_bridge(*bridge),
            Command::PauseBridge { bridge, paused } => self.pause_bridge(*bridge, *paused),
            Command::BindBridge { bridge, bond } => self.bind_bridge(*bridge, *bond),
            Command::RecordLearnedServers { bridge, peer, servers } => {
                self.record_learned_servers(*bridge, *peer, servers)
            }
            BindImport { bridge, remote, peer, proxy } => {
                self.bind_import(*bridge, remote, (*peer, *proxy))
            }
            Command::SeeCluster { speaker, report } => self.record_report(speaker, report),
            Command::PermitCluster { name, publish, consume } => {
                self.permit_cluster(name, publish.as_ref(), consume.as_ref())
            }
            Command::SetFilter { target, filter } => self.set_filter(target, filter.as_deref()),
            Command::SettleFiltered(results) => self.settle_filtered(results),
            Command::SettleUnwanted(unwanted) => self.settle_unwanted(unwanted),
            Command::BeginProtocol14
            | Command::BeginProtocol15
            | Command::BeginProtocol16
            | Command::BeginProtocol17
            | Command::BeginProtocol18 => Ok(Reply::Done),
            Command::CopyRecords(copies) => self.copy_records(copies),
            Command::GiveUpLost { channel, sequences } => self.give_up_lost(*channel, sequences),
            Command::SealPage { channel, range, keep, records } => {
                self.seal_page(place.payload_key(), (*channel, *range), keep, records.as_deref())
            }
            Command::LoadPage { channel, first, records } => {
                self.load_page(*channel, *first, records)
            }
            Command::Redefine(parts) => self.redefine(place, &parts.0),
            Command::SetDeadLetterChannel { proxy, channel, settings } => {
                self.set_dead_letter_channel(*proxy, channel, settings)
            }
            Command::ChangeLabels { channel, changes } => self.change_labels(*channel, changes),
            Command::SetSchedule { channel, name, definition, next, overdue } => {
                self.set_schedule(place, *channel, name, (&**definition, None), *next, *overdue)
            }
            Command::SetScheduleWithDeadline {
                channel,
                name,
                definition,
                next,
                overdue,
                deadline_ms,
            } => {
                let settings = (&**definition, Some(*deadline_ms));
                self.set_schedule(place, *channel, name, settings, *next, *overdue)
            }
            Command::RunSchedule { name, revision, publish } => {
                self.run_schedule(place.payload_key(), name, *revision, publish)
            }
            Command::PauseSchedule { channel, name, overdue } => {
                self.pause_schedule(*channel, name, *overdue)
            }
            Command::ResumeSchedule { channel, name, revision, next } => {
                self.resume_schedule(*channel, name, *revision, *next)
            }
            Command::RemoveSchedule { channel, name } => self.remove_schedule(*channel, name),
            Command::FireSchedule(firing) => self.fire_schedule(place.payload_key(), firing),
            Command::SetQuota { name, spec } => self.set_quota(name, spec),
            Command::RemoveQuota { name } => self.remove_quota(name),
            Command::SetTime { offset, next_times } => self.set_time(*offset, next_times),
            Command::SetTimeBack { offset, next_times } => self.set_time_back(*offset, next_times),
            Command::AddAccessKey(record) => self.add_access_key(record),
            Command::RemoveAccessKey { id } => self.remove_access_key(id),
            Command::EndDelays { proxy, sequences } => self.end_delays(*proxy, sequences),
            Command::StartEvents { channel, sequences } => self.start_events(*channel, sequences),
            Command::Purge { proxy, sequences } => self.purge(*proxy, sequences),
            Command::CancelSubject { channel, subject } => {
                self.cancel_subject(*channel, *subject, false)
            }
            Command::CancelPending { channel, subject } => {
                self.cancel_subject(*channel, *subject, true)
            }
            Command::Seek { proxy, start } => self.seek(*proxy, *start),
            Command::AddUser { name, rights, token } => self.add_user(name, rights, *token),
            Command::ChangeUser { name, change } => {
                self.change_user(name, change, LaterRightsChange::default())
            }
            Command::ChangeUserWithHosts { name, change, hosts } => {
                let hosts = Some(hosts.clone());
                self.change_user(name, change, LaterRightsChange { hosts, ..Default::default() })
            }
            Command::ChangeUserWithProxies { name, change, hosts, proxies } => {
                let (hosts, proxies) = (hosts.clone(), Some(proxies.clone()));
                self.change_user(
                    name,
                    change,
                    LaterRightsChange { hosts, proxies, ..Default::default() },
                )
            }
            Command::ChangeUserWithRead { name, change, hosts, proxies, read } => {
                let (hosts, proxies, read) = (hosts.clone(), proxies.clone(), Some(read.clone()));
                self.change_user(
                    name,
                    change,
                    LaterRightsChange { hosts, proxies, read, append: None },
                )
            }
            Command::ChangeUserWithAppend { name, change, later } => {
                self.change_user(name, change, (**later).clone())
            }
            Command::RecordStackTrace(trace) => self.record_stack_trace(trace),
            Command::NoteCancelled(jobs) => self.note_cancelled(jobs),
            Command::NoteArchive(note) => self.note_archive(note),
            Command::ForgetArchive { url } => self.forget_archive(url),
            Command::RestrictLane { lane, proxy } => self.restrict_lane(*lane, *proxy),
            Command::RotateUser { name, token, overlap_ms } => {
                self.rotate_user(name, *token, *overlap_ms)
            }
            Command::RemoveUser { name } => self.remove_user(name),
            Command::CreateWebhookProxy {
                channel,
                name,
                start,
                admin,
                qos,
                types,
                webhook,
                any_secret,
            } => {
                let request =
                    ProxyRequest { name, start: *start, admin: admin.as_ref(), qos, types };
                self.create_webhook_proxy(*channel, &request, webhook, *any_secret)
            }
            Command::SetWebhook { proxy, update } => self.set_webhook(*proxy, update),
            Command::RemoveWebhook { proxy } => self.remove_webhook(*proxy),
            Command::SetHost { name, pool, service, healthy } => {
                self.set_host(name, pool.clone(), service.clone(), *healthy)
            }
            Command::SilenceHosts { names } => self.silence_hosts(names),
            Command::DrainHost { name, drained } => self.drain_host(name, *drained),
            Command::ForgetHost { name } => self.forget_host(name),
            Command::ExpireHosts { silent_before } => self.expire_hosts(*silent_before),
        }
    }
}

fn tenure_lost(proposed: Tenure, current: Tenure) -> Rejection {
    let message = format!(
        "the leader changed at log entry {current}; the request was for the leader since entry \
         {proposed}"
    );
    Rejection::new(Code::TenureLost, message)
        .hint("the request had no effect; send it again to the current leader")
}
