// mdBook's search prefers short sections, so the reference would hide the page that explains a
// feature. mdBook has no setting for the weight of a page. If a version of mdBook lacks `doc_urls`,
// all pages get the same weight.
{
  const { elasticlunr, search: site } = /** @type {any} */ (globalThis);
  const { prototype } = elasticlunr.Index;
  const { search } = prototype;

  /** @type {(url: string, query: string) => number} */
  const weight = (url, query) => {
    // A name such as max_deliveries leads to the table that defines it.
    if (query.includes("_") && /^reference\/(errors|metrics|properties|settings)\./.test(url)) {
      return 100;
    }
    if (/^(internals|repository)\//.test(url)) return 0.25;
    return url.startsWith("reference/") ? 1 : 4;
  };

  /** @type {(query: string, options: object) => object[]} */
  prototype.search = function (query, options) {
    /** @type {{ ref: string, score: number }[]} */
    const results = search.call(this, query, options);
    for (const result of results) {
      result.score *= weight(site?.doc_urls?.[result.ref] ?? "", query);
    }
    return results.sort((a, b) => b.score - a.score);
  };
}
