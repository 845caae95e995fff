//! Mistakes in queries, facets and indexing problems, in `/v1` and in `ombak search`.

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Value as Json, json};

use crate::indexing::any_store::{indexing, reach};
use crate::support::{Server, http_get, text};
use crate::v1::{Client, key};

/// Starts a server with three maps in the index `i`.
fn start() -> Server {
    let server = Server::start();
    let mut client = Client::of(&server);
    for (name, score, is_ok) in [("Ann", 3, true), ("Bo", 3, false), ("Cy", 1_i64 << 60, true)] {
        let home = json!({ "update": { "city_register": "Ubud" } });
        let fields = json!({ "name_register": name, "score_counter": score, "ok_flag": is_ok, "home_map": home });
        client.write("POST", &key("maps", name), json!({ "update": fields }));
    }
    server.printed(&["search", "create", "i", "maps/b"]);
    server
}

fn get(server: &Server, path: &str) -> Json {
    serde_json::from_str(&http_get(server.http.unwrap(), path, &[]).1).unwrap()
}

/// `request` is a query, optionally followed by `&` and further parameters.
fn search(server: &Server, request: &str) -> Json {
    let (query, rest) = request.split_at(request.find('&').unwrap_or(request.len()));
    get(server, &format!("/v1/search/i?q={}{rest}", utf8_percent_encode(query, NON_ALPHANUMERIC)))
}

/// Returns the warning that a request gets with `solr=true`, after checking that it is otherwise refused for that reason.
#[track_caller]
fn mistake(server: &Server, request: &str) -> Json {
    let (strict, lenient) = (search(server, request), search(server, &format!("{request}&solr=true")));
    assert!(lenient["total"].is_u64(), "{request}: {lenient}");
    match lenient["warnings"][0]["message"].as_str() {
        Some(message) => {
            assert_eq!(strict["status"], 422, "{request}: {strict}");
            assert!(strict["detail"].as_str().unwrap().starts_with(message), "{request}: {strict}");
        }
        None => assert_eq!(strict, lenient, "{request}"),
    }
    lenient["warnings"][0].clone()
}

#[test]
fn v1_understands_flag_words_and_empty_queries_while_riak_routes_follow_solr() {
    let server = start();
    for (words, total) in [("true on YES enable Enabled 1 \"on\"", 2), ("false Off no disable disabled 0", 1)] {
        for word in words.split(' ') {
            assert_eq!(search(&server, &format!("ok_flag:{word}"))["total"], total, "{word}");
        }
    }
    assert_eq!(search(&server, "&filter=ok_flag:on")["total"], 2);
    for request in ["", " ", "*", "ok_flag:*", "ok_flag:[off TO on]", "&filter=&sort=&fields=&default_field=&facet="] {
        assert_eq!(search(&server, request), get(&server, "/v1/search/i"), "{request}");
    }
    for (query, total) in [("ok_flag:on", 1), ("ok_flag:maybe", 1), ("", 0)] {
        assert_eq!(get(&server, &format!("/search/query/i?wt=json&q={query}"))["response"]["numFound"], total);
    }
}

#[test]
fn words_find_the_strings_of_maps_and_have_no_syntax() {
    let server = start();
    let mut client = Client::of(&server);
    for (name, value) in [
        (
            "note",
            json!({ "text": "O'Brien’s l'été, mo.lee@example.com: snake_case soft\u{ad}ware Ёлка مُحَمَّد ภาษาไทยง่าย" }),
        ),
        ("tea", json!({ "name": "Green tea🍵", "price": 7, "tags": { "$set": ["Loose leaf"] } })),
        ("trip", json!({ "lines": ["京都の抹茶ラテ、大阪", "神戸", "서울에서 Kobe™ iPhone手机 👍🏽❤\u{fe0f} 🇺🇸🇪🇸"] })),
        (
            "cake",
            json!({ "name": "Café cake", "lines": [{ "note": "green\nor red" }], "from": { "city": "ΑΘΗΝΑΣ 東京" } }),
        ),
    ] {
        client.write("PUT", &format!("{}?document=true", key("maps", name)), json!({ "value": value }));
    }
    let found = |text: &str, rest: &str| {
        let page =
            search(&server, &format!("{rest}&consistent=true&words={}", utf8_percent_encode(text, NON_ALPHANUMERIC)));
        let hits = page["hits"].as_array().unwrap_or_else(|| panic!("{text}: {page}"));
        hits.iter().map(|hit| hit["key"].as_str().unwrap()).collect::<Vec<_>>().join(" ")
    };
    for (texts, keys) in [
        (&["tea", " TEA, green!", "leaf", "\"(tea", "-tea", "tea*"][..], "tea"),
        (&["cafe", "CAFE\u{301}", "green OR red", "αθήνας", "東京"], "cake"),
        // The map with fewer words comes first.
        (&["green"], "tea cake"),
        (&["ubud ann"], "Ann"),
        (&["o'brien", "brien", "ete", "lee", "mo.lee@example.com", "snake", "software", "елка", "محمد", "ไทย"], "note"),
        (&["🍵", "tea 🍵", "green🍵"], "tea"),
        (&["京都", "ラテ 抹茶", "ﾗﾃ", "서울", "kobe", "手机iphone", "👍", "❤👍🏻", "🇪🇸"], "trip"),
        // The characters of a word must be adjacent and in order, within one string.
        (&["都京", "京東", "京茶", "テ大", "阪神", "ยทไ", "울서", "🇸🇪", "cake 🍵"], ""),
        (&["x OR *:*", "*:*", "tea cake", "name:tea", "note", "7", "{!lucene}tea", "\0"], ""),
    ] {
        texts.iter().for_each(|text| assert_eq!(found(text, ""), keys, "{text}"));
    }
    assert_eq!(found("green", "-price:7"), "cake");
    assert_eq!(server.printed(&["search", "query", "i", "--words", "green", "--limit", "0"]).trim(), "2");
}

#[test]
fn words_are_no_parameter_of_riak_routes() {
    assert_eq!(get(&start(), "/search/query/i?wt=json&q=*:*&words=ann")["response"]["numFound"], 3);
}

#[test]
fn words_are_refused_if_the_searched_objects_include_no_map() {
    let server = start();
    for (index, bucket) in [("other", "plain"), ("i", "mixed")] {
        server.printed(&["put", bucket, "k", "Ann"]);
        server.printed(&["search", "create", index, bucket]);
    }
    let ask = |index: &str, rest: &str| get(&server, &format!("/v1/search/{index}?words=ann&consistent=true{rest}"));
    for (index, rest) in [("other", ""), ("i", "&type=default&bucket=mixed"), ("other", "&solr=true")] {
        let refusal = ask(index, rest);
        assert!(refusal["detail"].as_str().is_some_and(|it| it.contains("searches only maps")), "{rest}: {refusal}");
    }
    for (index, rest, total) in [("i", "", 1), ("i", "&type=maps&bucket=b", 1), ("other", "&type=maps&bucket=empty", 0)]
    {
        assert_eq!(ask(index, rest)["total"], total, "{index}{rest}");
    }
}

#[test]
fn errors_show_the_correct_form() {
    let server = start();
    for (request, expected) in [
        ("ok_flag:maybe", "use true or false instead of 'maybe'"),
        ("ok_flag:tr*", "use true or false instead of a pattern"),
        ("Ann", "for 'Ann': write FIELD:VALUE"),
        ("name_register:Ann Lee", "for 'Lee': write FIELD:VALUE, FIELD:\"several words\""),
        ("score_counter>5", "write score_counter:{5 TO *]"),
        ("score_counter:<=5", "write score_counter:[* TO 5]"),
        ("score_counter!=-5", "write -score_counter:\\-5"),
        ("score_counter:-5", "as in score_counter:\\-5"),
        ("score_counter:[1 to 5]", "write TO in uppercase"),
        ("name_register:\"Ann L\"*", r"FIELD:Ann\ L*"),
        ("name_register:/docs/*", r"FIELD:\/docs\/*"),
        ("name_register:(Ann Bo)*", "would match everything"),
        ("name_register=Cy", "write name_register:Cy"),
        ("ok_flag:on and name_register:Cy", "for 'and': write the operator in uppercase, as AND"),
        ("&sort=name+asc&solr=true", "'name' is not indexed: did you mean 'name_register'?"),
        ("home:*", "name a nested field as 'home.FIELD', such as 'home.city'"),
    ] {
        let problem = search(&server, request);
        assert_eq!(problem["status"], 422, "{request}: {problem}");
        assert!(problem["detail"].as_str().unwrap().contains(expected), "{request}: {problem}");
    }
}

#[test]
fn unknown_fields_are_reported_with_the_nearest_name() {
    let server = start();
    for (request, ending) in [
        ("home_map:*", "'home_map.FIELD', such as 'home_map.city_register'"),
        ("&fields=h_map", "'h_map.FIELD'"),
        ("_yz_key:Ann", "'_yz_rk'?"),
        ("&fields=ok", "'ok_flag'?"),
    ] {
        let warning = mistake(&server, request);
        assert_eq!(warning["code"], "unknown_field", "{request}");
        assert!(warning["message"].as_str().unwrap().ends_with(ending), "{request}: {warning}");
    }
    // Solr does not know the names of documents. In an index without maps, they are refused.
    let objects = indexing(Server::start(), "default/b");
    objects.printed(&["put", "b", "k", r#"{"name_s":"Ann"}"#, "--content-type", "application/json"]);
    reach(&objects, "*:*", "k");
    assert!(mistake(&objects, "-name:Ann")["message"].as_str().unwrap().ends_with("did you mean 'name_s'?"));
    let refused = objects.ombak(&["search", "query", "i", "name:Ann"]);
    assert!(!refused.status.success() && text(&refused.stderr).contains("'name_s'?"), "{refused:?}");
    for (request, ending) in [
        ("name:Ann", "the field 'name' is not indexed: did you mean 'name_register'?"),
        ("name_regster:Ann", "'name_register'?"),
        ("-nme:Ann", "'name_register'?"),
        ("home.city:Ubud", "'home_map.city_register'?"),
        ("key:Ann", "'_yz_rk'?"),
        ("age:31", "'age_i' for an integer"),
        ("Ann&default_field=name", "'name_register'?"),
        ("&filter=ok:on", "'ok_flag'?"),
        ("&facet=ok", "'ok_flag'?"),
    ] {
        let warning = &search(&server, &format!("{request}&solr=true"))["warnings"][0];
        assert_eq!(warning["code"], "unknown_field", "{request}");
        assert!(warning["message"].as_str().unwrap().ends_with(ending), "{request}: {warning}");
    }
    // The schema indexes these fields, so the results are correct.
    for (request, ending) in [
        ("Name_set:(Ann Bo)", "no indexed object has the field 'Name_set': did you mean 'name_register'?"),
        ("-nme:Ann", "no indexed map has a value named 'nme': did you mean 'name'?"),
        ("zip_register:1", "no indexed object has the field 'zip_register'"),
        ("&sort=scor_counter+desc", "'score_counter'?"),
    ] {
        let warnings = &search(&server, request)["warnings"];
        assert_eq!(json!([warnings[0]["code"], warnings[1]]), json!(["unknown_field", null]), "{request}");
        assert!(warnings[0]["message"].as_str().unwrap().ends_with(ending), "{request}: {warnings}");
    }
    let many: String = (0..30).map(|number| format!("f{number}_s:x ")).collect();
    assert_eq!(search(&server, &many)["warnings"].as_array().unwrap().len(), 10);
    assert_eq!(search(&server, &format!("{many} -zip_map:1"))["status"], 422);
}

#[test]
fn only_misleading_syntax_is_refused() {
    let server = start();
    for (query, code) in [
        ("a AND b OR c", Some("mixed_operators")),
        ("a OR (b OR c AND d)", Some("mixed_operators")),
        ("a AND b c", Some("mixed_operators")),
        ("a AND (NOT b)", Some("negation")),
        ("a OR NOT b", Some("negation")),
        ("a and b", Some("literal_operator")),
        ("score_counter>5", Some("literal_operator")),
        ("score_counter:3*", Some("numeric_pattern")),
        ("name_register:[10 TO 30]", Some("string_range")),
        ("name_register:[* TO 0.5]", Some("string_range")),
        ("name_register:'Ann'", Some("literal_operator")),
        ("name_register:=Ann", Some("literal_operator")),
        ("name_register:>A", Some("literal_operator")),
        ("name_register:[* TO NOW]", Some("string_date")),
        ("name_register:[now-1d TO *]", Some("string_date")),
        ("name_register:[2030-01-01T00:00:00Z+1DAY TO *]", Some("string_date")),
        ("name_register:Ann *", Some("lone_star")),
        ("* NOW [NOWAK TO 2030-01-01T00:00:00Z] *:*", None),
        ("/^Ann/", Some("regex_syntax")),
        ("/Ann$/", Some("regex_syntax")),
        (r"/[\d]+/", Some("regex_syntax")),
        ("/.*@example.com/", Some("regex_syntax")),
        (r#"/[^@$]\^\@\\d"^\d"/"#, None),
        ("+a OR b", Some("mixed_operators")),
        ("+a +(b OR c) d", None),
        ("[010 TO 030] [1 TO Z] [* TO *] score_counter:[1 TO 5] name_register:(O'Neil \">A\")", None),
        ("(a AND b) OR c d", None),
        ("a AND b NOT c", None),
        ("a OR (*:* NOT b)", None),
        ("(NOT b)", None),
        ("name_register:or name_register:a=b \"and\" score_counter:* _yz_err:1&sort=score+desc&fields=*_x", None),
    ] {
        let warning = mistake(&server, &format!("{query}&default_field=name_register"));
        assert_eq!(warning["code"].as_str(), code, "{query}: {warning}");
    }
    assert_eq!(mistake(&server, "&filter=name_register:[10+TO+30]")["code"], "string_range");
    assert_eq!(get(&server, "/search/query/i?wt=json&q=-kind:a")["response"]["numFound"], 3);
}

#[test]
fn facets_count_all_matches_of_all_filters() {
    let server = start();
    let facets = json!({
        "ok_flag": [{ "value": true, "count": 2 }, { "value": false, "count": 1 }],
        "score_counter": [{ "value": 3, "count": 2 }, { "value": "1152921504606846976", "count": 1 }],
        "name_register": [{ "value": "Ann", "count": 1 }, { "value": "Bo", "count": 1 }],
    });
    let page =
        search(&server, "&limit=0&values=true&facet=ok_flag&facet=score_counter&facet=name_register&facet_limit=2");
    assert_eq!(page, json!({ "total": 3, "facets": facets, "hits": [], "objects": [], "next": null }));

    let command = "search query i --limit 0 --filter ok_flag:on --filter score_counter:3 --facet name_register";
    assert_eq!(server.printed(&command.split(' ').collect::<Vec<_>>()), "1\n\nname_register\tAnn\t1\n");
}

#[test]
fn indexing_problems_are_counted_and_listed_until_they_are_fixed() {
    let server = start();
    let mut client = Client::of(&server);
    assert_eq!(server.printed(&["search", "problems", "i"]), "");
    for name in ["Ann", "Bo"] {
        client.write("POST", &key("maps", name), json!({ "update": { "photo_register": { "base64": "/w==" } } }));
    }
    let page = search(&server, "&consistent=true");
    assert_eq!(json!([page["total"], page["missing"], page["incomplete"]]), json!([3, 0, 2]));
    let first = client.get("/v1/search/i/problems?limit=1");
    let last = client.get(&format!("/v1/search/i/problems?after={}", first["next"].as_str().unwrap()));
    assert_eq!(
        json!([first["objects"][0]["key"], last["objects"][0]["key"], last["next"]]),
        json!(["Ann", "Bo", null])
    );
    assert_eq!(client.refused("GET", "/v1/search/i/problems?after=!", ""), "422 invalid");
    assert_eq!(client.refused("GET", "/v1/search/j/problems", ""), "404 no_such_index");

    let warnings = text(&server.ombak(&["search", "query", "i", "name:Ann", "--solr"]).stderr);
    assert!(warnings.contains("'name_register'?") && warnings.contains("0 missing and 2 incomplete"), "{warnings}");
    let listed = server.ombak(&["search", "problems", "i", "--limit", "1"]);
    assert!(text(&listed.stdout).starts_with("maps/b\tAnn\tincomplete\tfield 'photo_register'"), "{listed:?}");
    let hint = text(&listed.stderr);
    let after = hint.split(' ').find(|word| word.starts_with("--after=")).unwrap();
    assert!(server.printed(&["search", "problems", "i", after]).starts_with("maps/b\tBo\t"));

    for name in ["Ann", "Bo"] {
        client.write("POST", &key("maps", name), json!({ "update": { "photo_register": "none" } }));
    }
    let fixed = server.ombak(&["search", "query", "i", "photo_register:none", "--consistent", "--limit", "0"]);
    assert_eq!([text(&fixed.stdout), text(&fixed.stderr)], ["2\n", ""]);
}

#[test]
fn sorting_numbers_as_text_is_refused() {
    let server = start();
    let write = |number: u64| {
        let fields = json!({
            "score_register": number * number,
            "padded_register": format!("{number:03}"),
            "time_register": 1_900_000_000 + number,
            "ms_register": 1_900_000_000_000 + number,
            "mixed_register": if number == 7 { json!("007") } else { json!(number) },
            "last_register": if number == 7 { 5 } else { 1_900_000_000 + number },
            "login_register": if number < 40 { json!(number) } else { json!(format!("user{number}")) },
        });
        json!({ "key": number.to_string(), "update": fields })
    };
    let writes = json!({ "writes": (0..200).map(write).collect::<Json>() });
    assert_eq!(Client::of(&server).text("POST", "/v1/types/maps/buckets/b/write", &writes.to_string()).0, 200);
    for (fields, code) in [("score mixed last", Some("string_sort")), ("padded time ms login name", None)] {
        for field in fields.split(' ') {
            let warning = mistake(&server, &format!("&consistent=true&sort={field}_register+desc"));
            assert_eq!(warning["code"].as_str(), code, "{field}");
        }
    }
    assert_eq!(mistake(&server, "&sort=score_counter+desc"), Json::Null);
}
