// Simplifies a query on its way to the theme's search worker. The worker would read the dashes of
// --timeout or -8020 as "without this word". It also treats each word as a prefix, so "a" would match most pages.
{
  const filler = new Set("a an and are at by can do does for how i in is it my no not of on or the to too what why with".split(" "));
  const simplify = (query) => {
    const words = query.split(/\s+/).map((word) => word.replace(/^[-+]+/, ""));
    const meaningful = words.filter((word) => word && !filler.has(word.toLowerCase()));
    return (meaningful.length > 0 ? meaningful : words).join(" ");
  };
  const post = Worker.prototype.postMessage;
  Worker.prototype.postMessage = function (message, ...rest) {
    const isQuery = typeof message?.data === "string";
    return post.call(this, isQuery ? { ...message, data: simplify(message.data) } : message, ...rest);
  };
}
