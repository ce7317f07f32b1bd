use alloc::string::ToString;
use alloc::vec;

use super::*;
use crate::{Name, Reader, Rng, Writer};

fn caller(names: &[&str]) -> Caller {
    Caller::new(names.iter().map(|name| Name::new(name).unwrap()).collect(), None).unwrap()
}

fn lets_lock(who: &str, prefix: &str) -> Result<Document, DocumentError> {
    Document::new(vec![Rule::new(&[who], &[Verb::Lock], &[prefix])], vec![])
}

#[test]
fn a_name_gets_its_own_folder_and_no_other() {
    for (who, prefix, names, key, may) in [
        ("cn:{t}", "{t}/", &["cn:a"][..], "a/x", true),
        ("cn:{t}", "{t}/", &["cn:a"], "ab/x", false),
        ("cn:{t}", "{t}/", &["cn:a/b"], "a/b/x", false),
        ("cn:{t}", "{t}/", &["cn:*"], "a/x", false),
        ("dns:{t}.example", "teams/{t}/", &["uri:x:y", "dns:a.example"], "teams/a/x", true),
        ("dns:{t}.example", "teams/{t}/", &["dns:.example"], "teams//x", false),
        ("dns:*.example", "", &["dns:host.other/x.example"], "x", false),
        ("uri:spiffe://prod/*", "", &["uri:spiffe://prod/a/b"], "x", true),
        ("uri:s://x/ns/{t}/sa/*", "{t}/", &["uri:s://x/ns/a/sa/job"], "a/x", true),
        ("uri:s://x/ns/{t}/sa/*", "{t}/", &["uri:s://x/ns/a/sa/job"], "job/x", false),
        ("uri:s://x/ns/{t}/sa/*", "{t}/", &["uri:s://x/ns/a/b/sa/job"], "a/b/x", false),
        ("uri:s://x/ns/{t}/sa/*", "{t}/", &["uri:s://x/ns/a/sa/"], "a/x", false),
        ("uri:s://x/ns/{t}/sa/*", "{t}/", &["uri:s://x/ns/a/sa/b/sa/c"], "b/x", false),
        ("uri:s://*/ns/{t}-live/{s}", "{s}/in/{t}/", &["uri:s://x/ns/a-live/job"], "job/in/a/x", true),
        ("uri:s://*/ns/{t}-live/{s}", "{s}/in/{t}/", &["uri:s://x/ns/a-test/job"], "job/in/a/x", false),
        ("cn:{t}/{s}", "{t}/{s}/", &["cn:{s}/a"], "a/a/x", false),
        ("cn:{{t}", "{{t}/", &["cn:a"], "a/x", true),
        ("cn:{t}", "{t}/", &["cn:a"], "{t}/x", false),
        ("cn:*", "/service/{orders}/", &["cn:a"], "/service/{orders}/leader", true),
        ("cn:*", "/service/{orders}/", &["cn:a"], "/service/{billing}/leader", false),
        ("cn:*", "/service/{orders}/", &["cn:a"], "/service//leader", false),
        ("cn:a", "{orders}", &["cn:a"], "{orders}.x", true),
        ("cn:{t}", "s/{{t}}/", &["cn:a"], "s/{a}/x", true),
        ("cn:{t}", "s/{{t}}/", &["cn:a"], "s/{ab}/x", false),
        ("cn:{t}", "s/{{t}}/", &["cn:a}"], "s/{a}/x", false),
        ("cn:{t}", "{db-{t}}/", &["cn:a"], "{db-a}/x", true),
        ("cn:{t}", "{orders}/{t}/", &["cn:a"], "{orders}/a/x", true),
        ("token:nightly", "", &["cn:token:nightly"], "x", false),
        ("cn:a", "", &["cn:ab"], "x", false),
        ("*", "", &["cn:a"], "x", true),
        ("*", "", &[], "x", false),
        ("anonymous", "", &[], "x", true),
        ("anonymous", "", &["cn:anonymous"], "x", false),
    ] {
        let rights = lets_lock(who, prefix).unwrap().rights(&caller(names));
        assert_eq!(rights.meet(Need::Key(Verb::Lock, key)), may, "{who} {prefix} {names:?} {key}");
        assert!(!rights.meet(Need::Key(Verb::Read, key)));
    }
}

#[test]
fn a_rule_that_would_not_do_what_it_seems_to_is_refused() {
    for (who, prefix, advice) in [
        ("reports", "a/", "has no kind"),
        ("cn: reports", "a/", "spaces"),
        ("dns:Batch.example", "a/", "lowercase"),
        ("cn:{a}-{b}", "a/", "at most one"),
        ("cn:{a}*", "a/", "at most one"),
        ("cn:{a}/{a}", "a/", "twice"),
        ("cn:{a}", "{a}/{a}/", "twice"),
        ("cn:{a}/{b}", "{a}{b}/", "needs a / after"),
        ("cn:a", "a/*", "write \"a/\""),
        ("cn:{t}", "{t}", "needs a / after"),
        ("cn:{t}", "{t/", "braces"),
        ("cn:{team}", "{taem}/", "does not define"),
        ("cn:{t}", "{{t}}", "needs a / after"),
        ("cn:{t}", "{t}}/", "braces"),
        ("cn:a", "{{orders}}/", "braces"),
    ] {
        let error = lets_lock(who, prefix).unwrap_err().to_string();
        assert!(error.contains(advice), "{error}");
    }
    assert!(Document::new(vec![Rule::new(&["cn:a"], &[Verb::Backup], &["a/"])], vec![]).is_err());
    let many = vec![Rule::new(&["cn:a"], &[Verb::Lock], &["a/"]); 70_000];
    assert!(matches!(Document::new(many, vec![]), Err(DocumentError::TooLarge(_))));
}

#[test]
fn a_placeholder_of_one_name_is_not_a_tag_for_another() {
    let rule = Rule::new(&["cn:{t}", "token:a"], &[Verb::Lock], &["{t}/"]);
    assert!(Document::new(vec![rule], vec![]).unwrap_err().to_string().contains("does not define"));
}

#[test]
fn a_limit_can_name_a_tag_or_a_placeholder() {
    let limiting = |prefix: &str| {
        let bounds = Bounds { keys: Some(3), ..Bounds::default() };
        let limit = Limit { who: vec![], prefix: Some(prefix.into()), bounds, except: vec![] };
        Document::new(vec![Rule::new(&["cn:{t}"], &[Verb::Lock], &["{t}/"])], vec![limit])
    };
    let document = limiting("{orders}/").unwrap();
    assert_eq!(["{orders}/a", "{billing}/a"].map(|key| document.limits_over(key).count()), [1, 0]);
    assert_eq!(document.version(), ClusterVersion::TAGGED_PREFIXES);
    for prefix in ["{t}/", "{{t}}/"] {
        assert_eq!(limiting(prefix).unwrap().version(), ClusterVersion::ACCOUNTS);
    }
}

#[test]
fn a_policy_needs_a_newer_version_only_for_several_holes_or_a_tag() {
    let of_prefix = |prefix| lets_lock("cn:{t}", prefix).unwrap().version();
    assert_eq!(of_prefix("{t}/"), ClusterVersion::ACCESS);
    assert_eq!(["{{t}}/", "{t}/{a}"].map(of_prefix), [ClusterVersion::TAGGED_PREFIXES; 2]);
    let version = |who| lets_lock(who, "a/").unwrap().version();
    assert_eq!(["cn:a", "cn:{t}", "*"].map(version), [ClusterVersion::ACCESS; 3]);
    assert_eq!(["cn:{t}/*", "cn:*/*"].map(version), [ClusterVersion::LIMITS; 2]);
}

#[test]
fn a_delegated_name_has_rights_only_while_its_parent_may_delegate() {
    let below = |name| caller(&["cn:x", "dns:host"]).delegate(&Name::new(name).unwrap());
    assert!(["dns:host", "dns:host/", "dns:hostile/a"].into_iter().all(|name| below(name).is_none()));
    for (parent, may) in [("dns:host", true), ("cn:x", false)] {
        let rules = vec![
            Rule::new(&["dns:host/a"], &[Verb::Lock], &[""]),
            Rule::new(&[parent], &[Verb::Delegate], &[]),
        ];
        let rights = Document::new(rules, vec![]).unwrap().rights(&below("dns:host/a").unwrap());
        assert_eq!(rights.meet(Need::Session), may);
    }
}

#[test]
fn sets_of_prefixes_agree_with_trying_each() {
    let mut rng = Rng::new(22);
    let mut word =
        || -> String { (0..=rng.below(3)).map(|_| ['a', 'b', '/'][rng.below(3) as usize]).collect() };
    for count in (1..7).cycle().take(3_000) {
        let prefixes: Vec<String> = (0..count).map(|_| word()).collect();
        let document =
            Document::new(vec![Rule::new(&["*".into()], &[Verb::Read], &prefixes)], vec![]).unwrap();
        let (rights, key, within) = (document.rights(&caller(&["cn:a"])), word() + &word(), word());
        let covers = prefixes.iter().any(|prefix| key.starts_with(prefix));
        assert_eq!(rights.keys(Verb::Read).covers(&key), covers);
        assert_eq!(rights.keys(Verb::Read).within(&within).covers(&key), covers && key.starts_with(&within));
    }
}

#[test]
fn damaged_bytes_are_refused_or_are_exactly_another_document() {
    let bounds = Bounds { keys: Some(3), ..Bounds::default() };
    let limits = vec![
        Limit { who: vec!["*".into()], prefix: None, bounds, except: vec![] },
        Limit { who: vec![], prefix: Some("".into()), bounds, except: vec![] },
        Limit {
            who: vec![],
            prefix: Some("{t}/".into()),
            bounds: Bounds { bytes: Some(1), ..bounds },
            except: vec!["a/".into()],
        },
    ];
    let document =
        Document::new(vec![Rule::new(&["cn:{t}é"], &[Verb::Lock], &["", "{t}/"])], limits).unwrap();
    let mut bytes = Vec::new();
    document.encode(&mut Writer(&mut bytes));
    assert_eq!(Document::decode(&mut Reader::new(&bytes)), Ok(document));
    for (at, byte) in (0..bytes.len()).flat_map(|at| (0..=255).map(move |byte| (at, byte))) {
        let mut damaged = bytes.clone();
        damaged[at] = byte;
        let mut r = Reader::new(&damaged);
        // A damaged length can end the document before its sections. Every caller refuses the bytes that are left.
        if let Ok(other) = Document::decode(&mut r).and_then(|other| r.finish().map(|()| other)) {
            let mut again = vec![];
            other.encode(&mut Writer(&mut again));
            assert_eq!(again, damaged);
            other.rights(&caller(&["cn:aé"]));
        }
    }
}

#[test]
fn every_byte_of_a_prefix_counts_whatever_its_length() {
    for len in 1..40 {
        let rights = lets_lock("*", &"a".repeat(len)).unwrap().rights(&caller(&["cn:a"]));
        for at in 0..=len {
            assert_eq!(rights.keys(Verb::Lock).covers(&"a".repeat(at)), at == len);
            assert_eq!(rights.keys(Verb::Lock).covers(&("a".repeat(at) + "b" + &"a".repeat(len))), at == len);
        }
    }
}

fn limiting(who: &[&str], prefix: Option<&str>, except: &[&str]) -> Result<Document, DocumentError> {
    let texts = |all: &[&str]| all.iter().map(|text| text.to_string()).collect();
    let bounds = Bounds { watches: Some(3), ..Bounds::default() };
    let limit = Limit { who: texts(who), prefix: prefix.map(String::from), bounds, except: texts(except) };
    Document::new(vec![Rule::new(&["cn:{t}/{s}"], &[Verb::Lock], &["{t}/"])], vec![limit])
}

#[test]
fn a_placeholder_in_a_limit_stands_for_one_whole_segment() {
    for (prefix, key, account) in [
        ("{t}/", "a/b/c", Some("a/")),
        ("{t}/", "é/", Some("é/")),
        ("{t}/", "a", None),
        ("{t}/", "/a", None),
        ("x/db-{t}/jobs", "x/db-a/jobs2", Some("x/db-a/jobs")),
        ("x/db-{t}/jobs", "x/db-a/b/jobs", None),
        ("{t}/{s}/", "a/b/c/d", Some("a/b/")),
        ("{{t}}/", "{a}/x", Some("{a}/")),
        ("{{t}}/", "{é/x", None),
        ("{{t}}/", "{}/x", None),
        ("{tag}/{t}/", "{tag}/a/x", Some("{tag}/a/")),
    ] {
        let document = limiting(&[], Some(prefix), &[]).unwrap();
        assert!(document.accounts_over(key).eq(account), "{prefix} {key}");
        assert!(account.is_none_or(|it| document.bounds_under(it).watches == Some(3)));
    }
}

#[test]
fn an_exception_or_a_placeholder_that_would_do_nothing_is_refused() {
    for (who, prefix, except, advice) in [
        (&["cn:a-*"][..], None, "cn:b", "check the spelling"),
        (&["*"], None, "anonymous", "check the spelling"),
        (&["*"], None, "bravo", "has no kind"),
        (&[], Some("teams/{t}/"), "teams/big", "final /"),
        (&[], Some("teams/{t}/"), "cn:big", "not under the prefix"),
        (&[], Some("teams/"), "other/big/", "not under the prefix"),
        (&[], Some("teams/{t}/"), "teams/{s}/", "cannot contain a placeholder"),
        (&[], Some("teams/{t}"), "teams/a/", "needs a / after"),
    ] {
        let error = limiting(who, prefix, &[except]).unwrap_err().to_string();
        assert!(error.contains(advice), "{error}");
    }
    assert!(limiting(&["dns:*.example"], None, &["cn:of-the-same-certificate"]).is_ok());
}

#[test]
fn a_policy_without_the_additions_keeps_its_bytes_and_its_version() {
    let bounds = Bounds { keys: Some(3), ..Bounds::default() };
    let with = |change: fn(&mut Rule, &mut Limit)| {
        let mut rule = Rule::new(&["*"], &[Verb::Lock], &[""]);
        let mut limit = Limit { who: vec!["*".into()], prefix: None, bounds, except: vec![] };
        change(&mut rule, &mut limit);
        Document::new(vec![rule], vec![limit]).unwrap()
    };
    let plain = with(|_, _| {});
    assert_eq!((plain.version(), plain.counted_bytes().len()), (ClusterVersion::ACCESS, 30));
    for document in [
        with(|rule, _| rule.except.push("cn:a".into())),
        with(|_, limit| limit.except.push("cn:a".into())),
        with(|_, limit| limit.bounds.bytes = Some(u64::MAX)),
        with(|_, limit| limit.bounds.watches = Some(0)),
        with(|_, limit| limit.bounds.connections = Some(0)),
    ] {
        let mut bytes = Vec::new();
        document.encode(&mut Writer(&mut bytes));
        assert_eq!(document.version(), ClusterVersion::ACCOUNTS);
        assert_eq!(Document::decode(&mut Reader::new(&bytes)), Ok(document));
    }
}

fn token(name: &str, hash: u8) -> StoredToken {
    StoredToken::new(Name::new(name).unwrap(), [hash; 32])
}

#[test]
fn a_policy_without_tokens_keeps_the_stored_ones_and_an_empty_list_revokes_them() {
    let plain = lets_lock("token:a", "").unwrap();
    let stored = plain.with_tokens(vec![token("token:a", 201), token("token:a", 1)]).unwrap();
    let none = plain.with_tokens(vec![]).unwrap();
    for document in [&stored, &none] {
        let mut bytes = vec![];
        document.encode(&mut Writer(&mut bytes));
        assert_eq!(Document::decode(&mut Reader::new(&bytes)).as_ref(), Ok(document));
        assert_eq!(document.version(), ClusterVersion::ACCOUNTS);
    }
    let after = |new: &Document| Arc::new(new.clone()).replacing(Some(&stored)).unwrap();
    assert_eq!((&*after(&plain), &*after(&none)), (&stored, &none));
    assert!(plain.repeats(&stored) && !none.repeats(&stored));
    assert_eq!(none.token_changes(Some(&stored)).unwrap(), "revoked token:a (2 tokens)");
    let known = [1, 2, 201].map(|hash| stored.tokens().unwrap().name_of(&[hash; 32]).is_some());
    assert_eq!(known, [true, false, true]);
    assert!(!alloc::format!("{stored:?}").contains("201"));
}

#[test]
fn tokens_have_a_token_name_a_hash_of_their_own_and_count_towards_the_size() {
    let small = lets_lock("token:a", "").unwrap();
    for bad in [token("cn:ops", 2), token("token:", 2), token("token:b", 1)] {
        assert!(matches!(small.with_tokens(vec![token("token:a", 1), bad]), Err(DocumentError::Token(2, _))));
    }
    let many =
        |count| (0..count).map(|hash| token(&("token:".to_string() + &"n".repeat(400)), hash)).collect();
    assert!(matches!(small.with_tokens(many(38)), Err(DocumentError::TooLargeWithTokens(_, 38))));
    let (full, larger) =
        (small.with_tokens(many(37)).unwrap(), lets_lock("token:a", &"k".repeat(400)).unwrap());
    assert!(matches!(Arc::new(larger).replacing(Some(&full)), Err(DocumentError::TooLargeWithTokens(_, 37))));
}

fn overruling(names: &[&str], fingerprints: &[u64]) -> Overruled {
    let names = names.iter().map(|name| Name::new(name).unwrap()).collect();
    Overruled { names, fingerprints: fingerprints.iter().copied().collect() }
}

#[test]
fn a_policy_that_overrules_nothing_keeps_the_revocations() {
    let plain = lets_lock("token:a", "").unwrap();
    let overruled = overruling(&["token:b"], &[7]);
    let present = plain.with_tokens_overruling(vec![token("token:a", 1)], overruled.clone()).unwrap();
    let same_tokens = plain.with_tokens(vec![token("token:a", 1)]).unwrap();
    for new in [plain.clone(), plain.with_tokens(vec![]).unwrap(), same_tokens.clone()] {
        assert_eq!(Arc::new(new).replacing(Some(&present)).unwrap().overruled(), Some(&overruled));
    }
    assert!(same_tokens.repeats(&present) && !present.repeats(&same_tokens));
    let changes = present.token_changes(Some(&same_tokens));
    assert_eq!(changes.unwrap(), "revoked token:b in token files");
}

#[test]
fn the_largest_policy_has_room_for_revocations_and_an_origin() {
    let name = "n".repeat(crate::base::name::NAME_BYTES_MAX);
    let mut keys = vec!["k".repeat(510); 31];
    keys.push("k".repeat(488));
    let full = Document::new(vec![Rule::new(&["cn:{t}".to_string()], &[Verb::Lock], &keys)], vec![]).unwrap();
    let most = |more| overruling(&[], &Vec::from_iter(0..OVERRULED_BYTES_MAX as u64 / 8 + more));
    assert_eq!(full.with_tokens_overruling(vec![], most(1)), Err(DocumentError::TooMuchOverruled));
    let origin = Origin {
        last_change: Some((Revision(1), Name::new(&name).unwrap())),
        reader: Some(3),
        file: Some(2),
    };
    let largest = full.with_tokens_overruling(vec![], most(0)).unwrap().with_origin(origin);
    assert_eq!(largest.counted_bytes().len(), DOCUMENT_BYTES_MAX);
    let mut bytes = vec![];
    largest.encode(&mut Writer(&mut bytes));
    assert_eq!(Document::decode(&mut Reader::new(&bytes)).as_ref(), Ok(&largest));
    let versions = [largest.version(), full.with_tokens(vec![]).unwrap().version()];
    assert_eq!(versions, [ClusterVersion::REVOCATIONS, ClusterVersion::ACCOUNTS]);
}
